package management

import (
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// tally sums the figures of queues.
type tally struct {
	queues, consumers               int64
	messages, ready, unacknowledged int64
	backlog                         int64 // the messages without those that streams and Kafka's topics retain
	rates                           [figureCounts]float64
}

func tallyOf(t *topic.Topic, d queue.Depth, rates []float64) tally {
	one := tally{queues: 1, consumers: d.Consumers, messages: d.Messages(), ready: d.Ready, unacknowledged: d.Unacknowledged}
	if copy(one.rates[:], rates); t.HasBacklog() {
		one.backlog = one.messages
	}
	return one
}

func (t *tally) add(o tally) {
	t.queues, t.consumers, t.backlog = t.queues+o.queues, t.consumers+o.consumers, t.backlog+o.backlog
	t.messages, t.ready, t.unacknowledged = t.messages+o.messages, t.ready+o.ready, t.unacknowledged+o.unacknowledged
	for i, rate := range o.rates {
		t.rates[i] += rate
	}
}

// withDepths puts the depths into an object. The messages that wait for a retry count among all
// messages, though they are neither ready nor unacknowledged.
func (t tally) withDepths(o object) object {
	withRate(o, "messages", t.messages, t.rates[figureMessages])
	withRate(o, "messages_ready", t.ready, t.rates[figureReady])
	return withRate(o, "messages_unacknowledged", t.unacknowledged, t.rates[figureUnacknowledged])
}

// queueCensus returns the census that serves the whole call.
func (c *call) queueCensus() (_ *queue.Census, err error) {
	if c.census == nil {
		c.census, err = c.Queues.Census(c.ctx)
	}
	return c.census, err
}

// sumQueues sums the queues that the principals may see.
func (c *call) sumQueues(vhosts ...*access.Principal) (sum tally, err error) {
	sampled := c.samples.totals.Load()
	for _, p := range vhosts {
		if sampled != nil && sampled.all.queues > manyQueues && p.IsUnrestricted() {
			if ofVhost := sampled.byVhost[p.Vhost()]; ofVhost != nil {
				sum.add(*ofVhost)
			}
			continue
		}
		census, err := c.queueCensus()
		if err != nil {
			return sum, err
		}
		all, err := c.queuesOf(p)
		if err != nil {
			return sum, err
		}
		for _, t := range all {
			sum.add(tallyOf(t, census.Of(t), c.samples.queues.rates(t.ID)))
		}
	}
	return sum, nil
}
