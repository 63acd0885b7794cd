package links

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
)

// Ending an attempt requeues its messages, and a remote quorum queue counts that against their
// delivery limit. So an attempt with a remote source keeps them, and reopens only its target.

// targetOpening is what an attempt needs to open its target again.
type targetOpening struct {
	open            func() error // sets attempt.target
	closers, checks int          // the attempt's closers and checks from these indexes on belong to the target
	isUnderWay      bool

	failure error // nil while the target is usable
	retryAt time.Time
	wait    time.Duration

	// drain stops the consumer of a remote source without requeuing. It is nil for a local source.
	drain atomic.Pointer[context.CancelCauseFunc]
}

// lostTarget is the error of a connection to the target that has ended.
type lostTarget struct{ error }

// openTarget calls open, which must be the last step of the attempt's setup.
func (a *attempt) openTarget(open func() error) error {
	o := &a.opening
	o.open, o.closers, o.checks, o.isUnderWay = open, len(a.closers), len(a.checks), true
	defer func() { o.isUnderWay = false }()
	return open()
}

// loseTarget ends the attempt, but only after it has forwarded the messages that it holds from a
// remote source. Any goroutine may call it.
func (a *attempt) loseTarget(why error) {
	if drain := a.opening.drain.Load(); drain != nil {
		(*drain)(lostTarget{why})
	} else {
		a.fail(why)
	}
}

// storeOrReopen is like store, for a remote source. It turns each failure of the target into a
// refusal.
func (a *attempt) storeOrReopen(held []*heldMessage) (n int, err error) {
	o := &a.opening
	if o.failure != nil && time.Now().Before(o.retryAt) {
		a.noteStored(0, o.failure)
		return 0, refusal{o.failure}
	}
	if o.failure != nil {
		a.noteBusy() // otherwise a slow dial would look like a recovery
		err = a.reopenTarget()
		a.noteStored(0, err)
	}
	if err == nil {
		n, err = a.store(held)
	}
	switch {
	case err == nil, errtype.Is[refusal](err), errors.Is(err, errFinished), errors.Is(err, errSated):
		o.failure, o.wait = nil, 0
		return n, err
	case errors.Is(err, errAgain) && a.isSuperseded(), errors.Is(err, logstore.ErrClosed):
		return n, err
	}
	o.failure, o.retryAt, o.wait = err, time.Now().Add(o.wait), min(max(4*o.wait, retryMin), a.delay)
	return n, refusal{err}
}

func (a *attempt) reopenTarget() error {
	o := &a.opening
	for _, end := range slices.Backward(a.closers[o.closers:]) {
		end()
	}
	a.closers = a.closers[:o.closers]
	a.checking.Lock()
	a.checks = slices.Clone(a.checks[:o.checks]) // checkRights may still read the old list
	a.checking.Unlock()
	return a.openTarget(o.open)
}

// isSuperseded reports whether the link's keys have changed. Any other conflict of a transaction
// means that a target queue was deleted.
func (a *attempt) isSuperseded() bool {
	_, state := readState(a.b.Store, a.Parameter)
	_, progress := readProgress(a.b.Store, a.Parameter)
	return !bytes.Equal(state, a.raw) || !bytes.Equal(progress, a.atRaw)
}
