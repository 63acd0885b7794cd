package publish

import (
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// capturing is the state of one call of AddCaptured.
type capturing struct {
	all     []*topic.Topic   // the queues, followed by the capture topics
	topics  []*topic.Topic   // the capture topics in all; empty outside the call
	shards  []logstore.Shard // the capture topics' shards that received the message
	queued  int              // the number of queues that have received a record
	follows bool             // all queues may reject the message, in which case it is not captured
	whenDue bool             // capture the next delayed message when it is due
	message message.Published
}

// targets returns the queues, followed by the capture topics that are not among them.
func (c *capturing) targets(queues, captures []*topic.Topic) []*topic.Topic {
	if len(captures) == 0 {
		return queues
	}
	c.all = append(c.all[:0], queues...)
	for _, t := range captures {
		if !slices.ContainsFunc(queues, func(q *topic.Topic) bool { return q.ID == t.ID }) {
			c.all = append(c.all, t)
		}
	}
	return c.all
}

// FitsCaptured is like Fits, but also counts the capture topics.
func (g *WriteBatch) FitsCaptured(queues, captures []*topic.Topic, m *message.Published) bool {
	return g.Fits(g.capturing.targets(queues, captures), m)
}

// AddCaptured is like Add, but also stores the message in the capture topics, unless it is routed
// to queues that all refuse or deduplicate it. A message that is delayed for all its queues is
// captured when it is due.
func (g *WriteBatch) AddCaptured(queues, captures []*topic.Topic, m *message.Published, nowMillis int64) error {
	if len(captures) == 0 {
		return g.Add(queues, m, nowMillis)
	}
	c, l := &g.capturing, &g.limits
	defer c.end()
	if len(queues) > 0 && !slices.ContainsFunc(queues, func(t *topic.Topic) bool { return !isDelayedExchange(t) }) {
		c.whenDue = true
		return g.Add(queues, m, nowMillis)
	}
	all, before := c.targets(queues, captures), len(l.candidates)
	c.topics, c.message = all[len(queues):], *m
	c.follows = slices.ContainsFunc(queues, mayReject) && !slices.ContainsFunc(queues, usesInbox)
	c.message.ShowsAddress = true // in the queues' records too, so that all can share one batch
	if err := g.Add(all, &c.message, nowMillis); err != nil {
		return err
	}
	if c.follows && c.queued == len(l.candidates)-before { // no queue is certain to store it
		for _, sh := range c.shards {
			b := g.batches.newest[sh]
			l.candidates = append(l.candidates, candidate{
				follows: true, shard: sh, batch: b, offset: int64(b.records.Len() - 1), message: g.messages - 1, bytes: len(m.Body),
			})
		}
	}
	return nil
}

// usesInbox reports whether messages for t go first to the delay inbox, which accepts all.
func usesInbox(t *topic.Topic) bool { return isDelayedExchange(t) || t.Importing }

// note records that a shard of t has received the message.
func (c *capturing) note(t *topic.Topic, sh logstore.Shard) {
	switch {
	case !c.follows:
	case slices.Contains(c.topics, t):
		c.shards = append(c.shards, sh)
	default:
		c.queued++
	}
}

func (c *capturing) end() { *c = capturing{all: c.all[:0], shards: c.shards[:0]} }
