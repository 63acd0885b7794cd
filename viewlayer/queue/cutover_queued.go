package queue

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A group may replace a queue's consumers without a cutover. It then has no offset in the quiet
// partitions, whose early records those consumers have handled. The queue's messages tell where
// they stopped. Most of those messages are copies of the group's records, but the queue also has
// those from before the group's first start, and those that were sent directly to it.

// fingerprint is equal for a topic's record and its copy in a queue. It also returns their time.
func fingerprint(rec record.Record, at int64) (uint64, int64) {
	for it := rec.Headers(); it.Next(); { // a routed record has its producer's time
		if h := it.Header(); string(h.Key) == message.HeaderTimestampMs {
			if produced, err := strconv.ParseInt(string(h.Value), 10, 64); err == nil {
				at = produced
			}
		}
	}
	return xxhash.Sum64(rec.Value) + uint64(at), at
}

// fingerprints is a set, once it is sorted.
type fingerprints []uint64

func (all fingerprints) has(rec record.Record, at int64) bool {
	sum, _ := fingerprint(rec, at)
	_, found := slices.BinarySearch(all, sum)
	return found
}

// readQueues returns the fingerprints of the queues' ready messages, and the time of the oldest.
func (c *cutoverRun) readQueues(ctx context.Context) (all fingerprints, oldest int64, err error) {
	oldest, err = math.MaxInt64, c.q.v.awaitReadable(ctx)
	for i := 0; i < len(c.queues) && err == nil; i++ {
		err = c.queues[i].q.Peek(ctx, Position{Partition: AllPartitions}, func(d *Delivery) bool {
			sum, at := fingerprint(d.Record, d.Timestamp)
			all, oldest = append(all, sum), min(oldest, at, d.Timestamp)
			return true
		})
	}
	slices.Sort(all)
	return all, oldest, err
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
	}
	queued, oldest, err := c.readQueues(ctx)
	if err != nil {
		return err
	}
	isQueued := func(r *partition.Reader) bool { return queued.has(r.Record(), r.Timestamp()) }
	for t, end := range ends {
		committed, _, err := v.moves.groups.Committed(c.Group, t)
		for part := 0; part < len(t.Shards) && err == nil; part++ {
			first, _, _ := v.store.Bounds(t.Shards[part]) // the commit fails for a deleted topic
			start := max(committed[part], first)
			if committed[part] < 0 {
				start, err = findRecord(ctx, v.store, t.Shards[part], oldest, end[part], isQueued)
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

// startMargin is how long a new group's members may take to look up the end of their partitions.
const startMargin = 2 * time.Second

// dropCopies drops the queues' copies of the records that the group has not read, and of those that
// have arrived since its first start. It may have skipped earlier ones. The call can be repeated.
func (c *cutoverRun) dropCopies(ctx context.Context) error {
	v := c.q.v
	var copies fingerprints
	_, oldest, err := c.readQueues(ctx)
	for i := 0; i < len(c.topics) && err == nil; i++ {
		t, committed := c.topics[i], []int64(nil)
		committed, _, err = v.moves.groups.Committed(c.Group, t)
		began := int64(math.MaxInt64)
		if at := v.moves.groups.SubscribedSince(c.Group, t); at > 0 {
			began = at + startMargin.Milliseconds()
		}
		for part := 0; part < len(committed) && err == nil; part++ {
			_, err = findRecord(ctx, v.store, t.Shards[part], oldest, maxOffset, func(r *partition.Reader) bool {
				if sum, _ := fingerprint(r.Record(), r.Timestamp()); r.Offset() >= committed[part] || r.Timestamp() > began {
					copies = append(copies, sum)
				}
				return false
			})
		}
	}
	if err != nil {
		return err
	}
	slices.Sort(copies)
	drop := redrive{Letters: Letters{Limit: never}, drops: true, why: topic.EndRemoved, how: topic.Dropped}
	drop.chosen = func(it *item) bool { return copies.has(it.rec, it.ts) }
	for _, each := range c.queues {
		done, err := drop.run(ctx, each.q, "drop")
		if err != nil {
			return err
		} else if done.OtherOrigin > 0 {
			c.done.Warnings = append(c.done.Warnings, fmt.Sprintf("queue %q keeps %d messages that were sent directly to it, or before the group "+
				"first started; let an AMQP consumer handle them, unless the group started at the earliest record", each.topic.Name, done.OtherOrigin))
		}
	}
	return nil
}

// findRecord returns the offset of the first record from a time on that matches, or else end.
func findRecord(ctx context.Context, store *logstore.Store, sh logstore.Shard, since, end int64, matches func(*partition.Reader) bool) (int64, error) {
	next, _, found, err := store.OffsetByTime(ctx, sh, since)
	if err != nil || !found {
		return end, err
	}
	for r := (partition.Reader{ReadOpen: true, Before: end}); next < end; next = r.Resume() {
		if _, err := r.Load(store, sh, next, chunkReadBytes); err != nil {
			return 0, err
		}
		for r.NextBatch(true) {
			for r.Next() {
				if matches(&r) {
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
