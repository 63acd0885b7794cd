package gateway

import (
	"context"
	"errors"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// attachReaders tells the queues who reads their topics: Kafka groups and MQTT sessions.
func (v *views) attachReaders() {
	v.queues.AttachReaders(v.groups.Readers)
	v.queues.AttachReaders(func(topics []*topic.Topic, need func(*topic.Topic, int, int64)) error {
		for _, t := range topics {
			for partition, sh := range t.Shards {
				if offset, subscribed := v.sessions.LowestOffset(t, sh); subscribed {
					need(t, partition, offset)
				}
			}
		}
		return nil
	})
}

// retentionPause returns retention.interval, unless a Kafka client has changed it.
func (g *Gateway) retentionPause() time.Duration {
	if g.kafka != nil {
		return g.kafka.CleanerBackoff()
	}
	return g.plan.retention
}

// maintainRetention starts the loops that remove old records, settled records and abandoned topics.
func (g *Gateway) maintainRetention(ctx context.Context) {
	v, defaults := g.views, g.plan.topics
	g.loop(ctx, "retention", g.ifLeading(func(ctx context.Context) (time.Duration, error) {
		err := v.topics.SweepRetention(ctx, defaults)
		return g.retentionPause(), errors.Join(err, v.queues.RemoveAbandoned(ctx, defaults, v.groups.Readers))
	}))
	g.loop(ctx, "removing settled records", g.ifLeading(v.queues.NewSettledSweeper(defaults, g.plan.retention).Round))
	g.maintainTransactions(ctx)
}
