package queue

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
)

// Replay makes a settled message of a retained topic ready again, durably. The message keeps its
// offset, so Kafka consumers do not see it twice. The error is an *ArgumentError if no settled
// message is there. A retained topic has no queue arguments, so no length limit or retry applies.
func (q *Queue) Replay(ctx context.Context, at Position) error {
	if q.rules().stream {
		return &StreamError{q.t.Namespace, q.t.Name, "replay"}
	}
	if !q.retains() {
		return q.refuseOffset(at, "cannot be replayed, because the queue deletes settled messages")
	}
	q, err := q.lockLatest(ctx)
	if err != nil {
		return err
	}
	defer q.taking.pass()
	if err := q.checkReplay(ctx, at); err != nil {
		return q.goneOr(err)
	}
	txn := logstore.Txn{If: []logstore.Condition{logstore.Live(q.parts[at.Partition].shard, at.Offset)}}
	return q.goneOr(q.commitReturning(ctx, txn, at.Partition, []span{{first: at.Offset, end: at.Offset + 1, acquired: 1}}))
}

func (q *Queue) checkReplay(ctx context.Context, at Position) error {
	if ready, err := q.readyAt(at); ready != nil || err != nil {
		return cmp.Or(err, q.refuseOffset(at, "is ready already"))
	}
	f := q.v.finders.Get().(*finder)
	defer q.v.recycle(f)
	it, err := f.find(q.v.store, q.parts[at.Partition].shard, at.Offset)
	if it == nil || q.v.now().UnixMilli() >= q.rules().deadline(it) {
		return cmp.Or(err, q.refuseOffset(at, "has expired"))
	}
	// A claim that is being narrowed cannot be read until it is durable, so one look may miss it.
	// If all miss it, the message is delivered once more, which is what the caller asks for.
	const looks = 3
	for i := 0; i < looks && err == nil; i++ {
		err = cmp.Or(q.v.awaitReadable(ctx), q.refuseClaimed(f, at))
	}
	return err
}

// refuseClaimed returns an error if a record of the index topic covers the position.
func (q *Queue) refuseClaimed(f *finder, at Position) error {
	_, end, err := q.v.store.Bounds(q.v.index)
	if err != nil {
		return err
	}
	covers := func(sp span) bool { return sp.first <= at.Offset && at.Offset < sp.end }
	for it, err := range f.between(q.v.store, q.v.index, 0, end) {
		if err != nil {
			return err
		}
		if !bytes.Contains(it.rec.Value, q.infix) {
			continue
		}
		e, _, spans, err := parseEntry(it.rec.Value)
		if err != nil || e.Partition == at.Partition && slices.ContainsFunc(spans, covers) {
			return cmp.Or(err, q.refuseOffset(at, "is not acknowledged yet"))
		}
	}
	return nil
}
