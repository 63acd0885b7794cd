package queue

import (
	"context"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A queue must not expire with messages that an operator has just redriven into it. The redrive
// counts as a use, which is enough for a delay queue. Any other queue with x-expires gets a key
// that blocks its expiry until it has been drained.

func redrivenKey(id topic.ID) string { return ofTopic(usePrefix, id) + "redriven" }

// keepTargets appends the operations that keep a redrive's target queues from expiring. No key is
// left behind for a deleted target, because the append to it fails the transaction.
func (r *redrive) keepTargets(v *View, ops []logstore.Op) []logstore.Op {
	for id, t := range r.targets {
		target, err := rulesOf(t, v.requeue)
		if err != nil || target.expires == 0 {
			continue
		}
		ops = append(ops, logstore.Put(ofTopic(usePrefix, id), v.uniqueValue()))
		if !target.emptiesBeforeExpiry() {
			ops = append(ops, logstore.Put(redrivenKey(id), v.uniqueValue()))
		}
	}
	return ops
}

// keepsRedriven reports whether a queue may still have redriven messages. It removes the key of a
// queue that has become empty.
func (x *expiry) keepsRedriven(ctx context.Context, w *watch) (bool, error) {
	key := redrivenKey(w.t.ID)
	value, marked := x.v.store.Get(key)
	if !marked {
		return false, nil
	}
	if x.v.hasRecords(w.t) {
		if !w.t.MayHoldSettled() || slices.ContainsFunc(w.parts, func(p partWatch) bool { return p.nextExpiry.heads != noHeads }) {
			return true, nil
		}
		backlogs, err := x.v.unsettled(ctx, w.t)
		if err != nil {
			return true, err
		}
		for part, b := range backlogs[w.t.ID] {
			o, err := x.v.outstandingFrom(w.t.Shards[part], b.cursor, partReady|partBlocked, partition.Near)
			if err != nil || o.some() || len(b.below) > 0 {
				return true, err
			}
		}
	}
	_, err := x.v.store.Commit(ctx, logstore.Txn{
		If: []logstore.Condition{logstore.KeyIs(key, value)}, Do: []logstore.Op{logstore.Remove(key)}, Wait: logstore.Relaxed, FreesSpace: true,
	})
	if isOvertaken(err) {
		return true, nil
	}
	return err != nil, err
}
