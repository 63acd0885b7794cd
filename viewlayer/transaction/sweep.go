package transaction

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const (
	timeoutStep = time.Second
	expiryStep  = time.Minute
	// reportAfter is how long a transaction may block a queue before it is logged.
	reportAfter = 10 * time.Second
	// abortedKept lets lagging MQTT subscribers distinguish aborted records from acknowledged ones.
	abortedKept = time.Minute
	// abortsKept is how many aborts before its first record a partition remembers for
	// Options.IDExpiry, so that a reader that returns late does not count their records as missed.
	abortsKept = 64
	// expiredAtOnce and expiredKeyBytes keep a removal small enough for the reserve of a full disk.
	expiredAtOnce   = 256
	expiredKeyBytes = 32 << 10
)

// AbortOverdue aborts the transactions whose timeout has passed, completes interrupted aborts, and
// returns the next pause. One node of a cluster calls it; running two at once is safe.
func (c *Coordinator) AbortOverdue(ctx context.Context) (pause time.Duration, failed error) {
	if c.store.Available() != nil {
		return timeoutStep, nil
	}
	for open := range c.reported.Range {
		if e, err := c.load(open.(openTransaction).name); err != nil || open != (openTransaction{e.name, e.started}) {
			c.reported.Delete(open)
		}
	}
	c.store.Scan(writePrefix, func(key string, _ []byte) bool {
		name := key[len(writePrefix):]
		if err := c.retry(ctx, func() error { return c.abortIfOverdue(ctx, name) }); err != nil {
			_, id := splitName(name)
			failed = cmp.Or(failed, fmt.Errorf("transaction %.128q: %w", id, err))
		}
		return ctx.Err() == nil
	})
	return timeoutStep, failed
}

func (c *Coordinator) abortIfOverdue(ctx context.Context, name string) error {
	e, err := c.loadSettled(ctx, name)
	if err != nil || !e.isOpen() {
		return err
	}
	if age := c.now() - e.started; age < e.timeout {
		c.reportHolder(e, time.Duration(age)*time.Millisecond)
		return nil
	}
	held := cmp.Or(c.heldTopics(e, func(*topic.Topic) bool { return true }), "no topic")
	next := e.bumped()
	next.outcome = timedOut
	if err = c.decideAbort(ctx, e, next); errors.Is(err, errAgain) {
		namespace, id := splitName(name)
		c.log.Warnf("transaction %.128q in vhost '%s' is aborted after its timeout of %v; it held up the consumers of: %s",
			id, namespace, time.Duration(e.timeout)*time.Millisecond, held)
	}
	return err
}

// openTransaction identifies one transaction among those of a transactional id.
type openTransaction struct {
	name    string
	started int64
}

// reportHolder logs once that a transaction blocks queues or streams. It ignores Kafka topics,
// where transactions of minutes are usual.
func (c *Coordinator) reportHolder(e *entry, age time.Duration) {
	open := openTransaction{e.name, e.started}
	if _, done := c.reported.Load(open); done || age < reportAfter {
		return
	}
	if held := c.heldTopics(e, func(t *topic.Topic) bool { return !keepsMarkers(t) }); held != "" {
		c.reported.Store(open, nil)
		namespace, id := splitName(e.name)
		c.log.Warnf("transaction %.128q in vhost '%s' has been open for %v and will be aborted after %v; it holds up the consumers of: %s",
			id, namespace, age.Round(time.Second), time.Duration(e.timeout)*time.Millisecond, held)
	}
}

// heldTopics names some of the wanted topics that a transaction has records in.
func (c *Coordinator) heldTopics(e *entry, wanted func(*topic.Topic) bool) string {
	const named = 10
	members, _, _ := c.members(e.ProducerID, membersMax) // the abort reports the error
	var names []string
	for _, m := range members {
		if _, open := partition.OpenSince(c.store, m.shard, e.ProducerID); open && m.Topic != nil && wanted(m.Topic) {
			names = append(names, fmt.Sprintf("%q", m.Topic.Name))
		}
	}
	slices.Sort(names)
	if names = slices.Compact(names); len(names) > named {
		names = append(names[:named], "and more")
	}
	return strings.Join(names, ", ")
}

// Expire removes the transactional ids that were unused for Options.IDExpiry and the aborted ranges
// whose records are gone. It returns the pause before the next round.
func (c *Coordinator) Expire(ctx context.Context) (pause time.Duration, err error) {
	if c.store.Available() != nil {
		return expiryStep, nil
	}
	begun := c.opts.Now()
	old := c.now() - c.opts.IDExpiry.Milliseconds()
	unused := c.removeIDs(ctx, "", old)
	err = errors.Join(unused, partition.ForgetDeleted(ctx, c.store, begun.Add(-abortedKept).UnixMilli(), abortsKept, old))
	return max(expiryStep, 100*c.opts.Now().Sub(begun)), err
}

// removeIDs removes the ids whose names have a prefix, if they have no open transaction and were
// last used no later than old. Without the conditions "only", IDs that are in use are left for the
// next round. With them, it returns logstore.ErrConflict, so that the caller tries again.
func (c *Coordinator) removeIDs(ctx context.Context, prefix string, old int64, only ...logstore.Condition) (err error) {
	txn, size := logstore.Txn{Wait: logstore.Relaxed}, 0
	mustFinish := len(only) > 0
	flush := func() {
		if len(txn.Do) > 0 && err == nil {
			txn.If = append(txn.If, only...)
			_, err = c.store.Commit(ctx, txn)
			if errors.Is(err, logstore.ErrConflict) && !mustFinish {
				err = nil // an ID is in use again; the next round removes the others
			}
		}
		txn.If, txn.Do, size = nil, nil, 0
	}
	c.store.Scan(statePrefix+prefix, func(key string, value []byte) bool {
		if s, damaged := decodeState(key, value); damaged != nil || s.updated > old {
			return true
		}
		switch e, damaged := c.load(key[len(statePrefix):]); {
		case damaged != nil || e.updated > old:
		case !e.isOpen():
			txn.If, txn.Do = append(txn.If, e.unchanged()...), append(txn.Do, logstore.Remove(key))
			size += len(key)
		case mustFinish && !e.aborting:
			// A decided abort is not a conflict. It can no longer be committed, and with a damaged member it
			// never completes, so the caller would retry forever.
			err = logstore.ErrConflict
		}
		if len(txn.Do) == expiredAtOnce || size >= expiredKeyBytes {
			flush()
		}
		return err == nil
	})
	flush()
	return err
}
