package management

import (
	"context"
	"errors"

	"github.com/polylog-broker/polylog/gateway/internal/api"
	"github.com/polylog-broker/polylog/gateway/metrics"
	"github.com/polylog-broker/polylog/logstore"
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
func (c *reader) queueCensus() (_ *queue.Census, err error) {
	if c.census == nil {
		c.census, err = c.Queues.Census(c.Ctx)
	}
	return c.census, err
}

// sumQueues sums the queues that the principals may see.
func (c *reader) sumQueues(vhosts ...*access.Principal) (sum tally, err error) {
	sampled := c.Stats.samples.totals.Load()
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
		all, err := c.QueuesOf(p)
		if err != nil {
			return sum, err
		}
		for _, t := range all {
			sum.add(tallyOf(t, census.Of(t), c.Stats.samples.queues.rates(t.ID)))
		}
	}
	return sum, nil
}

// Depths returns the sums of the last sample of all queues, or nil if they cannot be counted.
func (a *Stats) Depths(ctx context.Context) *metrics.Depths {
	var sum tally
	var err error
	if sampled := a.samples.totals.Load(); sampled != nil {
		sum = sampled.all
	} else {
		c := a.readerFor(&api.Call{Broker: a.Broker, Ctx: ctx})
		sum, err = c.sumQueues(c.Visible()...)
	}
	if err != nil {
		return nil
	}
	return &metrics.Depths{Queues: sum.queues, Ready: sum.ready, Unacknowledged: sum.unacknowledged, Backlog: sum.backlog}
}

// storedBytes returns what a topic's records take in the log. The sum of their bodies, which
// RabbitMQ gives, could only be found by reading them all.
func (c *reader) storedBytes(t *topic.Topic) (sum int64, err error) {
	for _, sh := range t.Shards {
		size, err := c.Topics.Store().Size(c.Ctx, sh)
		if errors.As(err, new(*logstore.UnknownShardError)) {
			return 0, &queue.GoneError{Namespace: t.Namespace, Name: t.Name}
		} else if err != nil {
			return 0, err
		}
		sum += size
	}
	return sum, nil
}
