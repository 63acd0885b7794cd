package stats

import (
	"context"

	"github.com/polylog-broker/polylog/gateway/metrics"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

type tally struct {
	Queues, Consumers               int64
	messages, ready, unacknowledged int64
	Backlog                         int64 // excludes the messages that streams and Kafka topics retain
	rates                           [StatCounts]float64
}

func TallyOf(t *topic.Topic, d queue.Depth, rates []float64) tally {
	one := tally{Queues: 1, Consumers: d.Consumers, messages: d.Messages(), ready: d.Ready, unacknowledged: d.Unacknowledged}
	copy(one.rates[:], rates)
	if t.HasBacklog() {
		one.Backlog = one.messages
	}
	return one
}

func (t *tally) add(o tally) {
	t.Queues, t.Consumers, t.Backlog = t.Queues+o.Queues, t.Consumers+o.Consumers, t.Backlog+o.Backlog
	t.messages, t.ready, t.unacknowledged = t.messages+o.messages, t.ready+o.ready, t.unacknowledged+o.unacknowledged
	for i, rate := range o.rates {
		t.rates[i] += rate
	}
}

// WithDepths adds the queue depths to an object. Messages that wait for a retry count toward the
// total, although they are neither ready nor unacknowledged.
func (t tally) WithDepths(o object) object {
	WithRate(o, "messages", t.messages, t.rates[statMessages])
	WithRate(o, "messages_ready", t.ready, t.rates[statReady])
	return WithRate(o, "messages_unacknowledged", t.unacknowledged, t.rates[statUnacknowledged])
}

// QueueCensus returns the queue statistics, which are collected once per call.
func (c *Reader) QueueCensus() (_ *queue.Census, err error) {
	if c.queueStats == nil {
		c.queueStats, err = c.Queues.Census(c.Ctx)
	}
	return c.queueStats, err
}

// Describe describes a topic as a queue. A stale call uses the cached counts, because an exact
// count waits for the queue's transactions, which cannot finish without a majority.
func (c *Reader) Describe(t *topic.Topic) (queue.Description, error) {
	if !c.IsStale {
		return c.Queues.Describe(t)
	}
	queueStats, err := c.QueueCensus()
	if err != nil {
		return queue.Description{}, err
	}
	return c.Queues.DescribeBy(queueStats, t)
}

// SumQueues sums the queues that the principals may see.
func (c *Reader) SumQueues(vhosts ...*access.Principal) (sum tally, err error) {
	sampled := c.Stats.samples.totals.Load()
	for _, p := range vhosts {
		if sampled != nil && sampled.all.Queues > ManyQueues && p.IsUnrestricted() {
			if ofVhost := sampled.byVhost[p.Vhost()]; ofVhost != nil {
				sum.add(*ofVhost)
			}
			continue
		}
		queueStats, err := c.QueueCensus()
		if err != nil {
			return sum, err
		}
		all, err := c.QueuesOf(p)
		if err != nil {
			return sum, err
		}
		for _, t := range all {
			sum.add(TallyOf(t, queueStats.Of(t), c.Stats.samples.queues.rates(t.ID)))
		}
	}
	return sum, nil
}

// Depths returns the sums of the last sample of all queues, or nil if they cannot be counted.
func (st *Stats) Depths(ctx context.Context) *metrics.Depths {
	var sum tally
	var err error
	if sampled := st.samples.totals.Load(); sampled != nil {
		sum = sampled.all
	} else {
		c := st.Reader(&api.Call{Broker: st.Broker, Ctx: ctx})
		sum, err = c.SumQueues(c.Visible()...)
	}
	if err != nil {
		return nil
	}
	return &metrics.Depths{Queues: sum.Queues, Ready: sum.ready, Unacknowledged: sum.unacknowledged, Backlog: sum.Backlog, Bytes: st.Topics.Quotas().TotalBytes()}
}

// StoredBytes returns the size of a topic's records in the log. RabbitMQ reports the total size of
// the bodies instead, which would require reading them all.
func (c *Reader) StoredBytes(t *topic.Topic) (sum int64, err error) {
	for _, sh := range t.Shards {
		size, err := c.Topics.Store().Size(c.Ctx, sh)
		if errtype.Is[*logstore.UnknownShardError](err) {
			return 0, &queue.GoneError{Namespace: t.Namespace, Name: t.Name}
		} else if err != nil {
			return 0, err
		}
		sum += size
	}
	return sum, nil
}
