package queue

import (
	"context"
	"fmt"
	"math"
	"strconv"

	"github.com/cespare/xxhash/v2"

	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A group may replace a queue's consumers without a cutover. It then has no offset in the quiet
// partitions, whose early records those consumers have handled. The queue's oldest message tells
// where they stopped.

// oldestQueued describes the oldest messages of some queues. Many may share one millisecond.
type oldestQueued struct {
	at     int64           // Unix ms
	bodies map[uint64]bool // by hash
}

func (o *oldestQueued) note(d *Delivery) bool {
	at := d.Timestamp
	for it := d.Record.Headers(); it.Next(); { // a routed record has its producer's time
		if h := it.Header(); string(h.Key) == message.HeaderTimestampMs {
			if produced, err := strconv.ParseInt(string(h.Value), 10, 64); err == nil {
				at = min(at, produced)
			}
		}
	}
	if at < o.at {
		o.at, o.bodies = at, map[uint64]bool{}
	}
	if at == o.at {
		o.bodies[xxhash.Sum64(d.Record.Value)] = true
	}
	return true
}

// findQueued sets c.verified for the topics with startQueued.
func (c *cutoverRun) findQueued(ctx context.Context) error {
	if !c.QueuedUnread {
		return nil
	}
	v, ends := c.q.v, map[*topic.Topic][]int64{}
	for _, t := range c.added { // first, so that the queues have the copies of all records below
		at, err := v.endsOf(t)
		if err != nil {
			return err
		}
		ends[t] = at
	}
	if err := v.awaitReadable(ctx); err != nil {
		return err
	}
	oldest := oldestQueued{at: math.MaxInt64, bodies: map[uint64]bool{}}
	var dropping *Queue // its oldest message does not show where its consumers stopped
	for _, each := range c.queues {
		if r := each.q.latestRules(); r.ttl != never || r.topic.Overflow == topic.DropHead {
			dropping = each.q
		}
		if each.q.Consumers() > 0 {
			return each.q.refuseMove("has consumers, which would get the same messages as the group; stop them for -unread queued")
		}
		if v.countWaiting(ofTopic(retryPrefix, each.topic.ID)) > 0 {
			return waitReason("some of its messages wait for a retry")
		}
		if err := each.q.Peek(ctx, Position{Partition: AllPartitions}, oldest.note); err != nil {
			return err
		}
	}
	for t, end := range ends {
		committed, _, err := v.moves.groups.Committed(c.Group, t)
		for part := 0; part < len(t.Shards) && err == nil; part++ {
			first, _, _ := v.store.Bounds(t.Shards[part]) // the commit fails for a deleted topic
			start := max(committed[part], first)
			if committed[part] < 0 {
				start, err = oldest.findIn(ctx, v, t, part, end[part])
			}
			if committed[part] < 0 && start > first && dropping != nil {
				return dropping.refuseMove(fmt.Sprintf("has a TTL or a length limit, so it may have dropped records of topic %q that nobody has handled; "+
					"choose the group's start in partition %d with 'polylog group reset' first", t.Name, part))
			}
			c.verified[t.Shards[part]] = min(start, end[part])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// findIn returns the offset of a partition's first record that the queues have not settled, or end.
func (o *oldestQueued) findIn(ctx context.Context, v *View, t *topic.Topic, part int, end int64) (int64, error) {
	next, _, found, err := v.store.OffsetByTime(ctx, t.Shards[part], o.at)
	if err != nil || !found {
		return end, err
	}
	for r := (partition.Reader{ReadOpen: true, Before: end}); next < end; next = r.Resume() {
		if _, err := r.Load(v.store, t.Shards[part], next, chunkReadBytes); err != nil {
			return 0, err
		}
		for r.NextBatch(true) {
			for r.Next() {
				if r.Timestamp() > o.at || r.Timestamp() == o.at && o.bodies[xxhash.Sum64(r.Record().Value)] {
					return r.Offset(), nil
				}
			}
		}
		if r.Err() != nil || r.Resume() <= next {
			return next, r.Err()
		}
	}
	return end, nil
}
