package queue

import (
	"context"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Census holds queue stats, read without loading the queues. Unlike Describe, it therefore counts
// expired messages that are not removed yet, and transaction markers in plain topics. The counts of
// consumers and of unacknowledged and delayed messages date from the call of View.Census.
type Census struct {
	store                    *logstore.Store
	counter                  *partition.Counter
	held, delayed, consumers map[topic.ID]int64
	requeued                 map[topic.ID]int64 // requeued messages, for queues that may retain settled records
	noAck                    map[topic.ID]int64 // delivered to no-ack consumers, and about to be deleted
}

// Depth is the state of a queue on all nodes.
type Depth struct {
	Ready, Unacknowledged int64
	Delayed               int64 // messages that wait for a retry
	Consumers             int64
	Appended              int64 // the records that the topic has ever received
}

// Messages returns the number of messages that are not settled.
func (d Depth) Messages() int64 { return d.Ready + d.Unacknowledged + d.Delayed }

// Census takes a snapshot of all queues' consumers and unacknowledged and delayed messages.
func (v *View) Census(ctx context.Context) (c *Census, err error) {
	c = &Census{
		store: v.store, held: map[topic.ID]int64{}, delayed: map[topic.ID]int64{}, consumers: map[topic.ID]int64{},
		requeued: map[topic.ID]int64{}, counter: &v.counter,
	}
	v.mu.Lock()
	for id, q := range v.queues {
		if out := q.out.Load(); out > 0 {
			c.held[id] = out
		}
		if q.Topic().MayHoldSettled() {
			c.requeued[id] = q.sumRequeued()
		}
	}
	v.mu.Unlock()
	for _, s := range v.retryShards(retryPrefix) {
		live, _ := v.store.Live(s.shard) // a shard that was dropped meanwhile has none
		c.delayed[s.queueID()] += live
	}
	v.store.Scan(consumerPrefix, func(key string, _ []byte) bool {
		if id, _, err := parseConsumerKey(key); err == nil {
			c.consumers[id]++
		}
		return true
	})
	if v.clustered { // only the index topic knows what the other nodes hold
		c.held, c.noAck, err = v.countClaimed(ctx)
	}
	return c, err
}

func (q *Queue) sumRequeued() (n int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, set := range q.requeued {
		n += set.size()
	}
	return n
}

// Of returns a queue's depth. A deleted queue has no messages.
func (c *Census) Of(t *topic.Topic) Depth {
	d := Depth{Unacknowledged: c.held[t.ID], Delayed: c.delayed[t.ID], Consumers: c.consumers[t.ID]}
	for part, sh := range t.Shards {
		first, next, _ := c.store.Bounds(sh)
		d.Appended += next - partition.Skipped(c.store, sh, 0, next)
		if first == next || isFeed(t) {
			continue
		}
		if t.MayHoldSettled() {
			if at := newCursor(t.ID, part); at.read(c.store) == nil {
				first = at.at
			}
		}
		live, _ := c.store.LiveBetween(sh, first, maxOffset)
		if t.IsQueue() && t.MayHoldSettled() { // an adopted queue may have markers
			if n, err := c.counter.Between(c.store, sh, first, maxOffset, partition.AtHand); err == nil {
				live = n
			}
		}
		d.Ready += live
	}
	if t.MayHoldSettled() {
		d.Ready += c.requeued[t.ID]
	} else {
		d.Ready = max(d.Ready-d.Unacknowledged-d.Delayed-c.noAck[t.ID], 0)
	}
	return d
}
