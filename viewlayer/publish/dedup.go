package publish

import (
	"context"
	"errors"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/dedup"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// errOutdated makes Store repeat the admission.
var errOutdated = errors.New("a message's deduplication id or destination changed before the commit")

// hasCapacityForIDs reports whether the transaction has space for a message's id for these topics.
func (l *limits) hasCapacityForIDs(to []*topic.Topic) bool {
	n := l.keys
	if n+len(to) > dedup.IDsMax {
		for _, t := range to {
			if t.DedupWindow > 0 {
				n++
			}
		}
	}
	return n <= dedup.IDsMax
}

// admitCandidate decides whether a queue stores a message. A duplicate does not count against the
// length limit. The ID of a rejected message is not recorded, so that the publisher can retry.
func (l *limits) admitCandidate(ctx context.Context, c *candidate) (stored bool, err error) {
	if c.key != "" {
		if c.duplicate, err = l.ids.IsDuplicate(ctx, c.key); err != nil || c.duplicate {
			return false, err
		}
	}
	if refuses(c.queue) {
		if c.key != "" {
			l.ids.Watch(c.queue, c.key)
		}
		if takes, err := l.admission.Takes(ctx, c.queue, c.bytes); err != nil || !takes {
			return false, err
		}
	}
	if c.key != "" {
		l.ids.Take(c.queue, c.key, c.window)
	}
	return true, nil
}

// commitIDs adds the ids of the admitted messages to the transaction that stores the messages, and
// passes it to commit. The transaction must have space for dedup.IDsMax more conditions.
func (g *WriteBatch) commitIDs(ctx context.Context, txn logstore.Txn, commit func(logstore.Txn) error) error {
	ids, own := g.limits.ids, len(txn.If)
	if ids == nil {
		return commit(txn)
	}
	if err := ids.Finish(ctx); err != nil {
		return err
	}
	txn.If, txn.Do = slices.Concat(txn.If, ids.If), slices.Concat(txn.Do, ids.Do)
	err := commit(txn)
	if conflict, ok := errors.AsType[*logstore.ConflictError](err); ok && conflict.Condition >= own {
		g.limits.raced = ids
		return errOutdated
	}
	if err == nil {
		g.Gate.CountDuplicates(g.limits.duplicates)
		g.countExcluded(true, topic.EndDuplicate, topic.Dropped)
	}
	return err
}
