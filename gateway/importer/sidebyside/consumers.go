package sidebyside

import (
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/gateway/links/pump"
)

// listedConsumer is an entry of the source's list of consumers, which lags by a few seconds.
type listedConsumer struct {
	Queue   struct{ Name string }
	Tag     string `json:"consumer_tag"`
	Status  string `json:"activity_status"`
	Channel any    `json:"channel_details"` // RabbitMQ may write an empty table as []
}

// listConsumers asks the API which queues have consumers at the source.
func (s *session) listConsumers() {
	s.mu.Lock()
	all := slices.AppendSeq(slices.Collect(maps.Values(s.queues)), maps.Values(s.relays))
	isNeeded := slices.ContainsFunc(all, func(q *queue) bool { return q.expires > 0 || q.isDegraded })
	s.mu.Unlock()
	var consumers []listedConsumer
	var err error
	if source := s.sides[there]; isNeeded {
		err = source.get(s.ctx, source.path("consumers")+"?columns=queue,consumer_tag,activity_status,channel_details", &consumers)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.consumed, s.liveConsumers = nil, nil
	if err != nil {
		return
	}
	s.consumed = map[string]bool{}
	live := map[string]int64{}
	for _, c := range consumers {
		s.consumed[c.Queue.Name] = true
		channel, _ := c.Channel.(map[string]any)
		if node, _ := channel["node"].(string); c.Tag != pump.ConsumerTag && c.Status != "suspected_down" && !s.nodes.IsDown(node) {
			live[c.Queue.Name]++
		}
	}
	if isNeeded && !s.lacksStatistics() {
		s.liveConsumers = live
	}
}

// discountDeadConsumers corrects a new count, because a quorum queue counts the consumers of a
// killed node until that node returns. It is called with vhost.mu held.
func (s *session) discountDeadConsumers(q *queue, source *view) {
	q.isDegraded = q.isQuorum && (source.nodes.Problem() != "" || source.nodes.HasOfflineMember(source.placements[q.name]))
	q.mayCountDead = q.isDegraded && s.liveConsumers == nil
	if q.isDegraded && !q.mayCountDead {
		q.counts[there].consumers = min(q.counts[there].consumers, s.liveConsumers[q.name])
	}
}
