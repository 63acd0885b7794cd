package queue

import (
	"context"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A queue may have several partitions that are unrelated to priorities, so that several members of
// a Kafka group can share it. Its messages then keep their order within a partition only.

const argPartitions = "x-partitions"

// partition gives a new queue's topic the partitions that the declaration asks for. This disables
// priorities in a quorum queue, because priorities also use partitions.
//
// The argument is not part of the rules: earlier releases stored any value of it without effect.
func (d *Declaration) partition(s *topic.Spec, r *rules) error {
	a := arguments{queue: d.Name, table: d.Arguments}
	n, given := a.number(argPartitions, 1, topic.PartitionsMax)
	switch {
	case !given:
	case r.stream:
		a.refuse(argPartitions, "a stream has one partition")
	case r.priorityMax > 0 && !r.counted:
		a.refuse(argPartitions, "it cannot be combined with x-max-priority, which uses one partition per priority")
	default:
		s.Partitions, s.Priorities = int(n), nil
	}
	return a.err
}

// hasPartitions reports whether an argument asks for as many partitions as the topic has.
func hasPartitions(t *topic.Topic, argument string, wanted message.Value) bool {
	n, ok := wanted.Int()
	return argument == argPartitions && ok && n == int64(len(t.Shards)) && t.Priorities == nil
}

// arrival caches the offset and timestamp of a partition's first ready message.
type arrival struct {
	known      bool
	offset, ts int64
}

// trimOldest enforces a drop-head limit on a partitioned queue without priorities. Each step drops
// a share of the excess from the partition whose head is oldest. The caller holds q.taking.
func (q *Queue) trimOldest(ctx context.Context) error {
	spared := map[int]bool{} // partitions whose first message is being delivered
	for {
		l, err := q.v.overLimit(q.Topic())
		if err != nil || l.messages == 0 {
			return err
		}
		part, err := q.oldestPartition(spared)
		if err != nil || part < 0 {
			return err
		}
		p, most := &q.parts[part], q.rules().length.most
		excess := max(l.messages-most.messages, (l.bytes-most.bytes)/max(l.bytes/l.messages, 1))
		step := max(excess/int64(2*len(q.parts)), 1)
		if err := q.takeDead(ctx, part, demand{asOf: q.v.now().UnixMilli(), trimBelow: p.head.offset + step}); err != nil {
			return err
		}
		offset, err := q.headOffset(part)
		if err != nil {
			return err
		}
		spared[part] = offset == p.head.offset
	}
}

// oldestPartition returns the partition with the oldest waiting message, or -1 if none waits.
func (q *Queue) oldestPartition(except map[int]bool) (int, error) {
	oldest := -1
	for part := range q.parts {
		if except[part] {
			continue
		}
		if err := q.readHead(part); err != nil {
			return 0, err
		}
		if h := q.parts[part].head; h.known && (oldest < 0 || h.ts < q.parts[oldest].head.ts) {
			oldest = part
		}
	}
	return oldest, nil
}

// readHead updates a partition's head. It reads from the disk only if the head has moved.
func (q *Queue) readHead(part int) error {
	p := &q.parts[part]
	offset, err := q.headOffset(part)
	if err != nil || p.head.known && p.head.offset == offset {
		return err
	}
	p.head.known = false
	if offset == noHead {
		return nil
	}
	f := q.v.finders.Get().(*finder)
	defer q.v.recycle(f)
	items, err := f.from(q.v.store, p.shard, offset, 1)
	if len(items) > 0 {
		p.head = arrival{true, offset, items[0].ts}
	}
	return err
}

// headOffset returns the offset of a partition's first waiting message, or noHead.
func (q *Queue) headOffset(part int) (int64, error) {
	p := &q.parts[part]
	h, err := q.v.headsOf(q, part, p.shard, p.cursor)
	if h.requeuedAt != noHead {
		h.fresh = h.requeuedAt
	}
	if err != nil || h.fresh == noHead {
		return noHead, err
	}
	return q.v.store.NextLive(p.shard, h.fresh)
}
