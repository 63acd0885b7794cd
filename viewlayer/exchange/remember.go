package exchange

import (
	"bytes"
	"context"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/internal/recent"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// RecentPublish is the latest AMQP or STOMP publish with one routing key.
type RecentPublish = recent.Publish

// Publishes returns the cache of recent publishes.
func (r *Router) Publishes() *recent.Memory { return r.publishes }

// SavePublishes stores this node's recent publishes, and returns when it is due again. It also
// expires those of each node for which replaces reports true.
func (r *Router) SavePublishes(ctx context.Context, hasVhost, replaces func(name string) bool) (time.Duration, error) {
	r.Refresh()
	return r.publishes.Save(ctx, recent.Surroundings{HasVhost: hasVhost, Replaces: replaces, HasExchange: func(vhost, name string) bool {
		_, exists := r.appendCountKey(nil, vhost, []byte(name))
		return exists
	}, HasTopic: func(vhost, name string) bool {
		_, err := r.topics.Find(vhost, name)
		return err == nil
	}})
}

// AddRouted counts a client's message that has been routed, and remembers its routing key.
func (t *Tally) AddRouted(r *Router, namespace string, m *message.Published, to *Route) {
	r.remember(&t.add(r, namespace, m.Exchange, len(to.Queues)).recent, namespace, m, to)
}

// Remember notes the routing key of a routed message, for a publisher that has no Tally.
func (r *Router) Remember(namespace string, m *message.Published, to *Route) {
	r.remember(&recent.Batch{}, namespace, m, to)
}

func (r *Router) remember(batch *recent.Batch, namespace string, m *message.Published, to *Route) {
	if isReply(m, to) {
		return
	}
	if batch.IsZero() { // these two conditions depend only on the exchange
		if !ExpectsQueue(m) || string(to.Message.Exchange) != string(m.Exchange) {
			return
		}
		*batch = r.publishes.Begin(namespace, m.Exchange)
	}
	batch.Note(m.RoutingKey, to.properties.ContentType, to.userName)
}

// isReply reports whether the routing key is a reply address. Such keys would soon fill the cache.
func isReply(m *message.Published, to *Route) bool {
	if len(to.Queues) == 0 { // a UUID can also be the key of an event
		return len(m.Exchange) == 0 || bytes.HasPrefix(m.RoutingKey, []byte(reservedPrefix))
	}
	q := to.Queues[0]
	if q.Name != string(m.RoutingKey) {
		return len(m.Exchange) == 0
	}
	return q.Owner != "" || q.AutoDelete || isGeneratedName(m.RoutingKey)
}

func (to *Route) userName() string {
	if to.Publisher == nil {
		return ""
	}
	return to.Publisher.Name()
}
