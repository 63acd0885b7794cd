package queue

import (
	"context"
	"fmt"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
)

// As in RabbitMQ, messages expire at the head of their queue. A partition has two heads: its lowest
// requeued message, and the first message behind its cursor.

// noHead is the offset of a head when no message waits there.
const noHead = -1

// heads are the offsets at which a partition's waiting messages begin.
type heads struct{ requeued, fresh int64 }

var noHeads = heads{noHead, noHead}

// headsOf returns a partition's heads without reading from the disk. q is nil for a queue that is
// not in memory; such a queue has no requeued messages.
func (v *View) headsOf(q *Queue, part int, sh logstore.Shard, c cursor) (heads, error) {
	h := noHeads
	first, next, err := v.store.Bounds(sh)
	if err != nil || first >= next {
		return h, err
	}
	if err := c.read(v.store); err != nil {
		return h, err
	}
	if c.at < next {
		h.fresh = max(first, c.at)
	}
	if q != nil {
		q.mu.Lock()
		defer q.mu.Unlock()
		if set := &q.returned[part]; !set.isEmpty() {
			h.requeued = set.heap[0].spans[0].first
		}
	}
	return h, nil
}

// outlook is the earlier deadline of a partition's two heads. It holds until a head moves.
type outlook struct {
	heads heads
	due   int64 // Unix ms
}

// look updates a partition's outlook. The taking lock is held.
func (q *Queue) look(part int) error {
	p := &q.parts[part]
	h, err := q.v.headsOf(q, part, p.shard, p.cursor)
	if err != nil || h == p.outlook.heads {
		return err
	}
	o := outlook{h, never}
	for _, offset := range [...]int64{h.requeued, h.fresh} {
		if offset == noHead {
			continue
		}
		deadline, err := q.deadlineAt(part, offset)
		if err != nil {
			return fmt.Errorf("reading queue '%s': %w", q.t.Name, err)
		}
		o.due = min(o.due, deadline)
	}
	p.outlook = o
	return nil
}

// peekMemory is the memory for reading a head. All queues share a pool of it.
type peekMemory struct {
	buf     logstore.Buffer
	scratch record.Scratch
}

// deadlineAt returns the deadline of the first message at or behind an offset.
func (q *Queue) deadlineAt(part int, offset int64) (int64, error) {
	if t := &q.taker; t.part == part && len(t.ahead) > 0 && t.ahead[0].offset == offset {
		return q.rules.deadline(&t.ahead[0]), nil
	}
	m := q.v.peeks.Get().(*peekMemory)
	defer q.v.peeks.Put(m)
	for {
		chunk, more, err := readFrom(q.v.store, q.parts[part].shard, offset, 1, &m.buf)
		if err != nil || !more {
			return never, err
		}
		for _, b := range chunk.Batches {
			it := b.Iter(&m.scratch)
			for it.Next() {
				if it.Offset() >= offset && !b.Control() {
					return q.rules.deadline(&item{rec: it.Record(), ts: it.Timestamp()}), nil
				}
			}
			if err := it.Err(); err != nil {
				return never, err
			}
		}
		offset = chunk.Next
	}
}

// expireHeads removes the expired messages at the heads of all partitions, and updates their
// outlooks. The taking lock is held.
func (q *Queue) expireHeads(ctx context.Context) error {
	now := q.v.now().UnixMilli()
	for part := range q.parts {
		err := q.look(part)
		if err == nil && now >= q.parts[part].outlook.due {
			err = q.takeExpired(ctx, part, now)
		}
		if err != nil {
			return q.goneOr(err)
		}
	}
	return nil
}

// expireBeforeCount keeps expired messages out of a count. A failure is only logged, so that a
// queue with a damaged record can still be counted, purged and deleted.
func (q *Queue) expireBeforeCount(ctx context.Context) {
	if err := q.expireHeads(ctx); err != nil && !isDeleted(err) {
		q.v.logf("the count of queue '%s' in vhost '%s' may include expired messages: %v", q.t.Name, q.t.Namespace, err)
	}
}

// takeExpired runs takes that deliver nothing, until neither head of the partition has expired.
func (q *Queue) takeExpired(ctx context.Context, part int, now int64) error {
	t, d := &q.taker, demand{asOf: now}
	q.mu.Lock()
	local := int64(len(q.consumers))
	q.mu.Unlock()
	if local > 0 {
		d.grace = graceLocal
	} else {
		defer func() { *t = taker{} }() // a queue without consumers must not keep what was read
	}
	if q.v.shared && q.Consumers() > local {
		d.grace = graceAll
	}
	t.grants = t.grants[:0]
	if t.part != part {
		t.ahead = t.ahead[:0]
	}
	if _, err := q.takeReturned(ctx, part, d); err != nil {
		return err
	}
	if _, err := q.takeFresh(ctx, part, d); err != nil {
		return err
	}
	return q.look(part)
}
