package queue

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Messages are sent before their claim is durable. After a crash, a waiting message may therefore
// have been delivered already, and is marked as redelivered. A key stores the offset below which
// this applies, until the cursor passes it.
//
// A queue's first take is durable, so a queue without a cursor has never delivered a message.
//
// A cluster never loses a committed transaction, so it needs no such mark after a crash.

func redeliveryMarkKey(id topic.ID, partition int) string {
	return redeliveryMarkPrefix + string(binary.BigEndian.AppendUint32(id[:], uint32(partition)))
}

// Close records a clean shutdown, so that the next start does not mark ready messages as
// redelivered. Call it after all consumers have stopped.
func (v *View) Close(ctx context.Context) error {
	if !v.counted {
		return nil // the cluster assigned the epoch, and tracks its end
	}
	txn := logstore.Txn{Do: []logstore.Op{logstore.Put(closedPrefix+v.node, number(v.epoch))}}
	if _, err := v.store.Commit(ctx, txn); err != nil {
		return fmt.Errorf("recording the clean shutdown of node '%s': %w", v.node, err)
	}
	return nil
}

// redeliveryMarksAtOnce bounds the keys of one transaction.
const redeliveryMarksAtOnce = 10_000

// markRedeliveredAfterCrash marks the ready messages as redelivered if the previous process
// crashed. If this process crashes too, the next start repeats the work.
func (v *View) markRedeliveredAfterCrash(ctx context.Context) error {
	if !v.crashed {
		return nil
	}
	return v.writeRedeliveryMarks(ctx, false)
}

// writeRedeliveryMarks marks all ready messages as redelivered. After a restore that includes the
// queues without a cursor, because their first take may have been lost.
func (v *View) writeRedeliveryMarks(ctx context.Context, isRestored bool) error {
	all, err := v.topics.All()
	if err != nil {
		return err
	}
	var ops []logstore.Op
	commit := func() error {
		if _, err := v.store.Commit(ctx, logstore.Txn{Do: ops}); err != nil {
			return fmt.Errorf("marking messages as redelivered: %w", err)
		}
		ops = ops[:0]
		return nil
	}
	for _, t := range append(all, v.shares.all()...) {
		for i, sh := range t.Shards {
			_, next, err := v.store.Bounds(sh)
			if err != nil {
				return err
			}
			c := newCursor(t.ID, i)
			if err := c.read(v.store); err != nil {
				return err
			}
			if wasRead := c.raw != nil || isRestored && (t.IsQueue() || isShare(t)); !wasRead || c.at >= next {
				continue
			}
			if ops = append(ops, logstore.Put(redeliveryMarkKey(t.ID, i), number(uint64(next)))); len(ops) == redeliveryMarksAtOnce {
				if err := commit(); err != nil {
					return err
				}
			}
		}
	}
	return commit()
}

// appendRedeliveryMarks preserves the redelivered flag of requeued messages that a move hands to a
// group. The move rewinds the cursor over them, so they would look new if the queue moved back.
func (v *View) appendRedeliveryMarks(ops []logstore.Op, t *topic.Topic, requeued []surveyedRecord) ([]logstore.Op, error) {
	ends := make([]int64, len(t.Shards))
	for _, r := range requeued {
		if r.part < len(ends) && r.live > 0 {
			ends[r.part] = max(ends[r.part], r.delivered)
		}
	}
	for part, end := range ends {
		redeliveryMark, err := v.readRedeliveryMark(t.ID, part)
		if err != nil {
			return nil, err
		}
		if end > redeliveryMark {
			ops = append(ops, logstore.Put(redeliveryMarkKey(t.ID, part), number(uint64(end))))
		}
	}
	return ops, nil
}

// readRedeliveryMark returns the offset below which messages count as redelivered, or 0.
func (v *View) readRedeliveryMark(id topic.ID, partition int) (int64, error) {
	raw, ok := v.store.Get(redeliveryMarkKey(id, partition))
	if !ok {
		return 0, nil
	}
	n, err := parseNumber(raw)
	if err != nil {
		return 0, fmt.Errorf("reading a queue's redelivery mark: %w", err)
	}
	return int64(n), nil
}

// appendMarkRemoval appends the removal of the redelivery mark if the cursor is moving past it.
func (p *partitionState) appendMarkRemoval(ops []logstore.Op, q *Queue, part int, to int64) []logstore.Op {
	if p.redeliveredBelow > 0 && p.cursor.at < p.redeliveredBelow && to >= p.redeliveredBelow {
		return append(ops, logstore.Remove(redeliveryMarkKey(q.t.ID, part)))
	}
	return ops
}
