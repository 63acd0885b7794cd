package queue

import (
	"cmp"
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
func (c *cutoverRun) fingerprint(rec record.Record, at int64) (uint64, int64) {
	sum := xxhash.Sum64(rec.Value)
	for it := rec.Headers(); it.Next(); { // a routed record has its producer's time
		if h := it.Header(); string(h.Key) == message.HeaderTimestampMs {
			if produced, err := strconv.ParseInt(string(h.Value), 10, 64); err == nil {
				return sum + uint64(produced), produced
			}
		}
	}
	var m message.Delivered
	if message.IsFromAMQP(rec) && c.converter.ToAMQP(rec, at, message.Origin{}, &m) == nil {
		sum += xxhash.Sum64(m.Exchange) ^ xxhash.Sum64(m.RoutingKey)>>1
	}
	return sum + uint64(at), at
}

// readQueues returns the sorted fingerprints of the queues' ready messages, and the oldest's time.
func (c *cutoverRun) readQueues(ctx context.Context) (all []uint64, oldest int64, err error) {
	oldest, err = math.MaxInt64, c.q.v.awaitReadable(ctx)
	for i := 0; i < len(c.queues) && err == nil; i++ {
		err = c.queues[i].q.Peek(ctx, Position{Partition: AllPartitions}, func(d *Delivery) bool {
			sum, at := c.fingerprint(d.Record, d.Timestamp)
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
	isQueued := func(r *partition.Reader) bool {
		sum, _ := c.fingerprint(r.Record(), r.Timestamp())
		_, found := slices.BinarySearch(queued, sum)
		return found
	}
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

// original is a topic's record. The group gets it if its copy has reached a queue after a time.
type original struct {
	sum   uint64
	after int64 // Unix ms
}

// dropCopies drops the queues' copies of the records that the group has not read, and of those that
// have arrived since it could last skip to the end. The call can be repeated.
func (c *cutoverRun) dropCopies(ctx context.Context) error {
	v := c.q.v
	var all []original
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
				var o original
				o.sum, _ = c.fingerprint(r.Record(), r.Timestamp())
				if r.Offset() < committed[part] {
					o.after = began
				}
				all = append(all, o)
				return false
			})
		}
	}
	if err != nil {
		return err
	}
	order := func(a, b original) int { return cmp.Or(cmp.Compare(a.sum, b.sum), cmp.Compare(a.after, b.after)) }
	slices.SortFunc(all, order)
	drop := redrive{Letters: Letters{Limit: never}, drops: true, why: topic.EndRemoved, how: topic.Dropped}
	for _, each := range c.queues {
		used := make([]uint32, len(all)) // at the first of equal fingerprints; each record has one copy
		drop.chosen = func(it *item) bool {
			sum, _ := c.fingerprint(it.rec, it.ts)
			first, _ := slices.BinarySearchFunc(all, original{sum, math.MinInt64}, order)
			if first == len(all) {
				return false
			}
			i := first + int(used[first])
			if i == len(all) || all[i].sum != sum || it.ts <= all[i].after {
				return false
			}
			used[first]++
			return true
		}
		done, err := drop.run(ctx, each.q, "drop")
		if err != nil {
			return err
		} else if done.OtherOrigin > 0 {
			c.done.Warnings = append(c.done.Warnings, fmt.Sprintf("queue %q keeps %d messages that were sent directly to it, or that the group "+
				"may have skipped when it started without offsets; let an AMQP consumer handle them", each.topic.Name, done.OtherOrigin))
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
