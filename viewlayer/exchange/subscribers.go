package exchange

import (
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Subscribers returns the topic in which MQTT's subscribers find a message that was published to
// amq.topic, or nil if nobody subscribes to it.
type Subscribers func(namespace string, routingKey []byte) (*topic.Topic, error)

// AttachSubscribers makes MQTT's subscriptions act like bindings of amq.topic. It is called before
// the router is used.
func (r *Router) AttachSubscribers(s Subscribers) { r.subscribers = s }

// Sessions answers questions about the filters of MQTT's sessions, online or not.
type Sessions struct {
	Exact   Callers // a filter is exactly the topic
	ByName  Callers // a filter is the topic, or the topic and "/#"
	InLevel Callers // a filter begins with this first level
	Heard   Callers // a filter matches the topic, and is not just monitoring all topics
	// Create returns the topic of the log for a first level, which it creates as a publish would.
	Create func(namespace string, level []byte) (*topic.Topic, error)
}

// AttachSessions gives the router the MQTT sessions. Call it before the router is used.
func (r *Router) AttachSessions(s Sessions) { r.sessions = s }

// SubscribersChanged returns the operations that must be added to the transaction of a new
// subscription, so that the other nodes of a cluster learn of it before they store a message.
func (r *Router) SubscribersChanged() []logstore.Op {
	if !r.store.IsFollowing() {
		return nil
	}
	return []logstore.Op{r.restamp(versionKey)}
}

func (r *Router) routeToSubscribers(namespace string, to *Route) error {
	if r.subscribers == nil || to.FromMQTT || to.isProbe || string(to.Message.Exchange) != message.TopicExchange {
		return nil
	}
	home, err := r.subscribers(namespace, to.Message.RoutingKey)
	if home != nil {
		to.addQueue(home)
	}
	return err
}

var topicExchange = []byte(message.TopicExchange)

// HasTopicBindings reports whether anything is bound to amq.topic, and sets to.Version.
func (r *Router) HasTopicBindings(namespace string, to *Route) bool {
	t := r.table.Load()
	to.Version = t.version
	return t.tries.get(to.lookUp(t, namespace, topicExchange).id) != nil
}
