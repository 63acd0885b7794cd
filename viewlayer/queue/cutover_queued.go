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

// fingerprint identifies a message. A topic's record and its copy in a queue have the same sum.
type fingerprint struct {
	sum           uint64
	sent, arrived int64 // Unix ms; a routed record was sent at its producer's time
	isDirect      bool  // it was addressed to the queue, so no topic has it
}

func (c *cutoverRun) fingerprint(rec record.Record, at int64) fingerprint {
	f := fingerprint{sum: xxhash.Sum64(rec.Value), sent: at, arrived: at, isDirect: true}
	for it := rec.Headers(); it.Next(); {
		if h := it.Header(); string(h.Key) == message.HeaderTimestampMs {
			if produced, err := strconv.ParseInt(string(h.Value), 10, 64); err == nil {
				return fingerprint{sum: f.sum + uint64(produced), sent: produced, arrived: at}
			}
		}
	}
	var m message.Delivered
	if message.IsFromAMQP(rec) && c.converter.ToAMQP(rec, at, message.Origin{}, &m) == nil {
		f.sum, f.isDirect = f.sum+(xxhash.Sum64(m.Exchange)^xxhash.Sum64(m.RoutingKey)>>1), len(m.Exchange) == 0
	}
	f.sum += uint64(at)
	return f
}

// readQueues returns the fingerprints of each queue's ready messages, and the oldest one's time.
func (c *cutoverRun) readQueues(ctx context.Context) (all [][]fingerprint, oldest int64, err error) {
	all, oldest, err = make([][]fingerprint, len(c.queues)), math.MaxInt64, c.q.v.awaitReadable(ctx)
	for i := 0; i < len(c.queues) && err == nil; i++ {
		err = c.queues[i].q.Peek(ctx, Position{Partition: AllPartitions}, func(d *Delivery) bool {
			f := c.fingerprint(d.Record, d.Timestamp)
			all[i], oldest = append(all[i], f), min(oldest, f.sent, f.arrived)
			return true
		})
	}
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
	var sums []uint64
	for _, all := range queued {
		for _, f := range all {
			sums = append(sums, f.sum)
		}
	}
	slices.Sort(sums)
	isQueued := func(r *partition.Reader) bool {
		_, found := slices.BinarySearch(sums, c.fingerprint(r.Record(), r.Timestamp()).sum)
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
	return c.checkCopies(ctx, queued, oldest)
}

// startMargin is how long a new group's members may take to look up the end of their partitions.
const startMargin = 2 * time.Second

// readingSince returns since when, in Unix ms, the group has got every record that it has passed.
func (c *cutoverRun) readingSince(t *topic.Topic) int64 {
	if at := c.q.v.moves.groups.SubscribedSince(c.Group, t); at > 0 {
		return at + startMargin.Milliseconds()
	}
	return math.MaxInt64
}

// original is a topic's record. The group gets it if its copy has reached a queue after a time.
type original struct {
	sum   uint64
	after int64 // Unix ms
}

// originals are sorted by compareOriginals.
type originals []original

func compareOriginals(a, b original) int {
	return cmp.Or(cmp.Compare(a.sum, b.sum), cmp.Compare(a.after, b.after))
}

// readOriginals returns the topics' records from a time on.
func (c *cutoverRun) readOriginals(ctx context.Context, since int64) (all originals, err error) {
	v := c.q.v
	for i := 0; i < len(c.topics) && err == nil; i++ {
		t, committed := c.topics[i], []int64(nil)
		committed, _, err = v.moves.groups.Committed(c.Group, t)
		began := c.readingSince(t)
		for part := 0; part < len(committed) && err == nil; part++ {
			start := max(committed[part], c.verified[t.Shards[part]])
			_, err = findRecord(ctx, v.store, t.Shards[part], since, maxOffset, func(r *partition.Reader) bool {
				o := original{sum: c.fingerprint(r.Record(), r.Timestamp()).sum}
				if r.Offset() < start {
					o.after = began
				}
				all = append(all, o)
				return false
			})
		}
	}
	slices.SortFunc(all, compareOriginals)
	return all, err
}

// find returns the index of the first original of a message.
func (all originals) find(f fingerprint) (first int, exists bool) {
	first, _ = slices.BinarySearchFunc(all, original{f.sum, math.MinInt64}, compareOriginals)
	return first, first < len(all) && all[first].sum == f.sum
}

// matcher returns a function that reports whether a message of one queue is a copy of a record that
// the group gets. Each record matches one message.
func (all originals) matcher() func(fingerprint) bool {
	used := make([]uint32, len(all)) // at the first of equal sums
	return func(f fingerprint) bool {
		first, exists := all.find(f)
		if !exists {
			return false
		}
		if i := first + int(used[first]); i == len(all) || all[i].sum != f.sum || f.arrived <= all[i].after {
			return false
		}
		used[first]++
		return true
	}
}

// checkCopies refuses the cutover if the group may have lost its place. A group whose offset was
// removed continues at the end by default, so its offsets no longer show what it has handled. A dry
// run also learns how many messages stay.
func (c *cutoverRun) checkCopies(ctx context.Context, queued [][]fingerprint, oldest int64) error {
	all, err := c.readOriginals(ctx, oldest)
	if err != nil {
		return err
	}
	var orphans []fingerprint
	for i, messages := range queued {
		kept, isCopy := int64(0), all.matcher()
		for _, f := range messages {
			if !isCopy(f) {
				kept++
			}
			if _, exists := all.find(f); !exists && !f.isDirect {
				orphans = append(orphans, f)
			}
		}
		if c.DryRun {
			c.warnOfKept(c.queues[i].topic, kept)
		}
	}
	for _, t := range c.topics {
		until, err := removedUntil(ctx, c.q.v.store, t)
		if err != nil {
			return err
		}
		began := c.readingSince(t)
		if slices.ContainsFunc(orphans, func(f fingerprint) bool { return f.arrived > began && f.sent <= until }) {
			return c.q.refuseMove(fmt.Sprintf("has messages that topic %q has already removed, so the group may have skipped later ones; "+
				"use -unread keep, and then let an AMQP consumer handle the queue's messages, or purge them", t.Name))
		}
	}
	return nil
}

// removedUntil returns a time, in Unix ms, after which a topic has all its records.
func removedUntil(ctx context.Context, store *logstore.Store, t *topic.Topic) (until int64, _ error) {
	for _, sh := range t.Shards {
		if first, _, _ := store.Bounds(sh); partition.Removed(store, sh, 0, first) == 0 {
			continue
		}
		_, at, found, err := store.OffsetByTime(ctx, sh, 0)
		if err != nil || !found {
			return math.MaxInt64, err
		}
		until = max(until, at)
	}
	return until, nil
}

// dropCopies drops the queues' copies of the records that the group has not read, and of those that
// have arrived since it could last skip to the end. The call can be repeated.
func (c *cutoverRun) dropCopies(ctx context.Context) error {
	_, oldest, err := c.readQueues(ctx)
	if err != nil {
		return err
	}
	all, err := c.readOriginals(ctx, oldest)
	if err != nil {
		return err
	}
	drop := redrive{Letters: Letters{Limit: never}, drops: true, why: topic.EndRemoved, how: topic.Dropped}
	for _, each := range c.queues {
		isCopy := all.matcher()
		drop.chosen = func(it *item) bool { return isCopy(c.fingerprint(it.rec, it.ts)) }
		done, err := drop.run(ctx, each.q, "drop")
		if err != nil {
			return err
		}
		c.warnOfKept(each.topic, done.OtherOrigin)
	}
	return nil
}

func (c *cutoverRun) warnOfKept(queue *topic.Topic, n int64) {
	if n > 0 {
		c.done.Warnings = append(c.done.Warnings, fmt.Sprintf("queue %q keeps %d messages that were sent directly to it, or that the group "+
			"may have skipped when it started without offsets; let an AMQP consumer handle them", queue.Name, n))
	}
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
