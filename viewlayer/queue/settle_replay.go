package queue

import (
	"cmp"
	"context"
	"errors"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/claims"
)

// Replay makes a settled message of a retained topic ready again, durably. The message keeps its
// offset, so Kafka consumers do not see it twice. The error is an *ArgumentError if no settled
// message is there. A length limit does not refuse it.
func (q *Queue) Replay(ctx context.Context, at Position) error {
	if q.rules().stream {
		return &StreamError{q.t.Namespace, q.t.Name, "replay"}
	}
	if !q.latestRules().retains() {
		return q.refuseOffset(at, "cannot be replayed, because the queue deletes settled messages")
	}
	return q.v.store.AwaitRemote(ctx, func() error { return q.tryReplay(ctx, at) })
}

func (q *Queue) tryReplay(ctx context.Context, at Position) error {
	q, err := q.lockLatest(ctx)
	if err != nil {
		return err
	}
	defer q.taking.unlock()
	for {
		if err := q.replayOnce(ctx, at); !errors.Is(err, logstore.ErrConflict) {
			return q.goneOr(err)
		}
		if err := q.v.awaitLatest(ctx); err != nil {
			return err
		}
	}
}

// replayOnce returns a conflict if the record was deleted since the check, or another node has
// replayed a message of the queue. The new stamp also stops a SettledSweeper that has found the
// message settled.
func (q *Queue) replayOnce(ctx context.Context, at Position) error {
	key := ofTopic(replayPrefix, q.t.ID)
	stamp, _ := q.v.store.Get(key)
	if err := q.checkReplay(ctx, at); err != nil {
		return err
	}
	txn := logstore.Txn{
		If: []logstore.Condition{logstore.Live(q.parts[at.Partition].shard, at.Offset), logstore.KeyUnchanged(key, stamp)},
		Do: []logstore.Op{logstore.Put(key, q.v.uniqueValue())},
	}
	err := q.commitRequeuing(ctx, txn, at.Partition, []claims.Span{{First: at.Offset, End: at.Offset + 1, Acquired: 1, Failed: q.interruption(BrokerClosed)}})
	if err == nil {
		q.countRequeues(replayedReason, 1)
	}
	return err
}

func (q *Queue) checkReplay(ctx context.Context, at Position) error {
	if ready, err := q.readyAt(at); ready != nil || err != nil {
		return cmp.Or(err, q.refuseOffset(at, "is ready already"))
	}
	f := q.v.finders.Get().(*finder)
	defer q.v.recycle(f)
	it, err := f.find(q.v.store, q.parts[at.Partition].shard, at.Offset)
	if it == nil || q.v.now().UnixMilli() >= q.rules().deadline(at.Partition, it) {
		return cmp.Or(err, q.refuseOffset(at, "has expired"))
	}
	backlogs, err := q.v.unsettled(ctx, q.Topic())
	if err == nil && backlogs[q.t.ID][at.Partition].covers(at.Offset) {
		return q.refuseOffset(at, "is not acknowledged yet")
	}
	return err
}
