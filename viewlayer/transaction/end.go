package transaction

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/publish"
)

// EndRequest asks to end a producer's transaction.
type EndRequest struct {
	Producer
	Commit bool
	// Bump moves the producer to a new epoch, so that no late write joins its next transaction
	// (KIP-890).
	Bump bool
	// Appender routes the records of topics with route.exchange.
	Appender *publish.Appender
}

// End commits or aborts a transaction durably, and returns the session for the next one. A request
// that is repeated gets the same answer. If the records cannot be routed, the error is that of
// package publish, and the transaction stays open.
func (c *Coordinator) End(ctx context.Context, r EndRequest) (s Session, err error) {
	return c.EndIf(ctx, r, func() error { return nil })
}

// EndIf is End for a request that may become outdated. Each attempt calls check after it has read
// the transaction's state, and fails with its error.
func (c *Coordinator) EndIf(ctx context.Context, r EndRequest, check func() error) (s Session, err error) {
	wanted, again := aborted, false
	if r.Commit {
		wanted = committed
	}
	err = c.retry(ctx, func() error {
		e, err := c.loadSettled(ctx, nameOf(r.Namespace, r.ID))
		if err != nil {
			return err
		}
		if err := c.checkMine(r.Producer); err != nil {
			return err
		}
		if err := check(); err != nil {
			return err
		}
		repeated, err := e.checkEnd(r, wanted)
		if errors.Is(err, ErrRestored) && !r.Commit {
			s, err = c.abortLost(ctx, e, r)
			return err
		}
		if err != nil {
			return err
		}
		next := e.state
		if r.Bump {
			next = e.bumped()
		}
		switch next.outcome = wanted; {
		case repeated:
			s = e.Session
			_, err = c.store.Commit(ctx, logstore.Txn{If: e.unchanged()})
		case !e.isOpen():
			s, err = c.replace(ctx, e, next)
		case r.Commit:
			s, err = c.commit(ctx, e, next, r.Appender, again)
			again = true
		default:
			err = c.decideAbort(ctx, e, next)
		}
		return err
	})
	return s, err
}

// checkEnd validates a request, and reports whether the transaction has already ended with that
// result.
func (e *entry) checkEnd(r EndRequest, wanted outcome) (repeated bool, err error) {
	if r.Bump && e.raw != nil && r.Session == e.previous && !e.isOpen() {
		switch {
		case e.outcome == wanted || e.outcome == timedOut && !r.Commit:
			return true, nil
		case e.outcome == committed || e.outcome == aborted:
			return false, fmt.Errorf("%w: it has already ended with the opposite outcome (commit or abort)", ErrState)
		}
	}
	switch err := e.check(r.Session); {
	case err != nil || e.isOpen():
		return false, err
	case r.Bump && !r.Commit: // the client cannot know whether a failed write has opened a transaction
		return false, nil
	case !r.Bump && e.outcome == wanted:
		return true, nil
	}
	return false, fmt.Errorf("%w: no transaction is open", ErrState)
}

// commit commits the open transaction in one transaction of the log.
func (c *Coordinator) commit(ctx context.Context, e *entry, next state, a *publish.Appender, again bool) (Session, error) {
	members, all, err := c.members(e.ProducerID, 2*membersMax)
	if err == nil && !all {
		err = ErrTooLarge
	}
	if err != nil {
		return NoSession, err
	}
	end := c.newEnding(e, next, true)
	end.routed.Again = again
	if err := end.run(ctx, members, true, a); err != nil {
		return NoSession, err
	}
	c.ended[committed].Add(1)
	return end.next.Session, nil
}

// decideAbort stops the open transaction from being written to or committed. Unlike completing the
// abort, this need not wait for the producer to pause. It returns errAgain on success.
func (c *Coordinator) decideAbort(ctx context.Context, e *entry, next state, only ...logstore.Condition) error {
	next.aborting = true
	txn := logstore.Txn{If: append(only, e.sameState()), Do: []logstore.Op{c.put(e, next)}, Wait: logstore.Relaxed}
	if _, err := c.store.Commit(ctx, txn); err != nil {
		return err
	}
	c.ended[cmp.Or(next.outcome, aborted)].Add(1) // a new producer has no outcome yet
	return errAgain
}

// abortedAtOnce keeps a step of an abort small enough for the reserve of a full disk.
const abortedAtOnce = 128

// loadSettled is like load, but first completes an abort that was already decided.
func (c *Coordinator) loadSettled(ctx context.Context, name string) (*entry, error) {
	for {
		e, err := c.load(name)
		if err != nil || !e.aborting {
			return e, err
		}
		members, all, err := c.members(e.ProducerID, abortedAtOnce)
		if err != nil {
			return nil, err
		}
		next := e.state
		next.aborting = !all
		if err := c.newEnding(e, next, false).run(ctx, members, all, nil); err != nil {
			return nil, err
		}
	}
}
