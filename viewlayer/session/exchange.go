package session

import (
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// routeToQueues returns the queues that get a copy of an MQTT message through amq.topic, and stores
// the copy in a.route. The message's own topic gets no copy. If that topic is also bound, the
// stored message is marked instead, so that its consumers see the same exchange and routing key.
func (a *appender) routeToQueues(m, stored *message.MQTT) (others []*topic.Topic, _ *message.MQTT, _ error) {
	if !a.converter.Republish(m, &a.republished) {
		return nil, stored, nil
	}
	if err := a.v.opts.Router.Route(a.namespace, &a.republished, &a.route); err != nil {
		return nil, nil, err
	}
	others = slices.DeleteFunc(a.route.Queues, func(t *topic.Topic) bool { return t.ID == a.home.ID })
	if len(others) == len(a.route.Queues) {
		return others, stored, nil
	}
	a.routed = *stored
	a.routed.Routed = message.RoutedByKey
	if stored != m {
		a.routed.Routed = message.RoutedByFirstProperty // the placer has made topicHeader the first property
	}
	return others, &a.routed, nil
}

// bridgeFor returns the topic in which subscribers find an AMQP message to amq.topic, or nil
// if no session, online or offline on any node, subscribes to it.
func (v *View) bridgeFor(namespace string, routingKey []byte) (*topic.Topic, error) {
	if !v.HasSubscribers(namespace, routingKey) {
		return nil, nil
	}
	v.noteUnchecked(namespace, routingKey)
	return v.findOrCreate(namespace, []byte(message.BridgeTopic))
}

// HasSubscribers reports whether any session subscribes to a routing key of amq.topic.
func (v *View) HasSubscribers(namespace string, routingKey []byte) bool {
	if !v.anyUnder(filterPrefix) {
		return false
	}
	name := message.AppendSwapped(nil, routingKey)
	return checkTopic(name) == nil && v.isSubscribed(filterPrefix+scoped(namespace, ""), string(name), name[0] != '$')
}

// awaitsAnswers reports whether a session subscribes to a topic in the way that an RPC client
// subscribes to its response topic. Publishers must still see a missing queue as missing if someone
// monitors all topics. So a filter that begins with a wildcard does not count, and a single-level
// topic needs an exact filter.
func (v *View) awaitsAnswers(namespace string, name []byte) bool {
	if !v.anyUnder(filterPrefix) || checkTopic(name) != nil {
		return false
	}
	root := filterPrefix + scoped(namespace, "")
	level, rest, more := strings.Cut(string(name), "/")
	if !more {
		return v.anyUnder(root + level + "\x00")
	}
	return v.isSubscribed(root+level+"/", rest, true)
}

// hasExactFilter reports whether a session subscribes to a topic without a wildcard.
func (v *View) hasExactFilter(namespace string, name []byte) bool {
	return v.anyUnder(filterPrefix) && checkTopic(name) == nil && v.anyUnder(filterPrefix+scoped(namespace, "")+string(name)+"\x00")
}

// isSubscribedByName reports whether a session's filter is the topic, or the topic and "/#".
func (v *View) isSubscribedByName(namespace string, name []byte) bool {
	if !v.anyUnder(filterPrefix) || checkTopic(name) != nil {
		return false
	}
	key := filterPrefix + scoped(namespace, "") + string(name)
	return v.anyUnder(key+"\x00") || v.anyUnder(key+"/#")
}

func (v *View) hasFilterInLevel(namespace string, level []byte) bool {
	return v.hasExactFilter(namespace, level) || checkTopic(level) == nil && v.anyUnder(filterPrefix+scoped(namespace, "")+string(level)+"/")
}

// isHeard reports whether a session subscribes to a topic by a filter that names one of its first
// two levels. Broader filters count as monitoring.
func (v *View) isHeard(namespace string, name []byte) bool {
	_, rest, more := strings.Cut(string(name), "/")
	return v.awaitsAnswers(namespace, name) ||
		more && checkTopic(name) == nil && v.isSubscribed(filterPrefix+scoped(namespace, "")+"+/", rest, false)
}

// isSubscribed walks the sorted keys of all filters like a trie. parent is the key up to the level
// that name begins with.
func (v *View) isSubscribed(parent, name string, wildcards bool) bool {
	if !v.anyUnder(parent) {
		return false
	}
	level, rest, more := strings.Cut(name, "/")
	below := func(level string) bool {
		if more {
			return v.isSubscribed(parent+level+"/", rest, true)
		}
		return v.anyUnder(parent+level+"\x00") || v.anyUnder(parent+level+"/#")
	}
	return wildcards && v.anyUnder(parent+"#") || below(level) || wildcards && below("+")
}
