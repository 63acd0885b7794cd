package exchange

import (
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Names determines whether a plain AMQP 1.0 name is in use as a queue, or as a topic, which is a
// routing key of amq.topic. It uses this node's state, and is not safe for concurrent use.
//
// A pattern counts only if it begins with a word, or * and a word. Otherwise its subscriber may be
// monitoring all topics, and would make every name a topic.
type Names struct {
	Router    *Router
	Namespace string

	scratch Route
}

// Find returns the queue, stream or topic of the log that has the name, or nil.
func (n *Names) Find(name string) *topic.Topic {
	t, _ := n.Router.topics.FindQueue(n.Namespace, name) // the use of the name reports any other error
	return t
}

// IsKey reports whether a binding has exactly this key. A binding that leads to the queue of the
// same name does not count.
func (n *Names) IsKey(key string) bool {
	at := n.root()
	for word := range strings.SplitSeq(key, ".") {
		if at != nil {
			at = at.children.get(word)
		}
	}
	if at == nil || !at.hasBindings() {
		return false
	}
	return at.selecting != nil || at.targets.len() > 1 || !at.hasQueue(func(t *topic.Topic) bool { return t.Name == key })
}

// IsFilter reports whether an MQTT session subscribes to the key by name: as NAME or NAME/#.
func (n *Names) IsFilter(key string) bool { return n.asks(n.Router.sessions.ByName, key) }

// IsExactFilter reports whether an MQTT session subscribes to the key without a wildcard.
func (n *Names) IsExactFilter(key string) bool { return n.asks(n.Router.sessions.Exact, key) }

// IsLevelOfFilter reports whether the filter of an MQTT session begins with this first level.
func (n *Names) IsLevelOfFilter(name string) bool { return n.asks(n.Router.sessions.InLevel, name) }

// CreateForMQTT creates the topic for a first level, as an MQTT publish would. Call it after
// IsLevelOfFilter.
func (n *Names) CreateForMQTT(name string) (*topic.Topic, error) {
	return n.Router.sessions.Create(n.Namespace, []byte(name))
}

// HasBindings reports whether a binding matches the key.
func (n *Names) HasBindings(key string) bool { return n.matches(key, func(*node) bool { return true }) }

// HasSubscribers reports whether a binding or an MQTT session matches the key.
func (n *Names) HasSubscribers(key string) bool {
	if !strings.Contains(key, ".") {
		return n.HasBindings(key) || n.IsFilter(key)
	}
	return n.HasBindings(key) || n.asks(n.Router.sessions.Heard, key)
}

// asks queries the MQTT sessions about a key, if MQTT is enabled.
func (n *Names) asks(sessions Callers, key string) bool {
	if sessions == nil {
		return false
	}
	n.scratch.buffer = message.AppendSwapped(n.scratch.buffer[:0], []byte(key))
	return sessions(n.Namespace, n.scratch.buffer)
}

// Reaches reports whether the key matches the binding of a wanted queue, whatever its selector.
func (n *Names) Reaches(key string, wanted func(*topic.Topic) bool) bool {
	return n.matches(key, func(at *node) bool { return at.hasQueue(wanted) || at.selecting.leadsTo(wanted) })
}

func (n *Names) root() *node {
	t := n.Router.table.Load()
	return t.tries.get(n.scratch.lookUp(t, n.Namespace, topicExchange).id)
}

// matches reports whether any of the nodes that match a key counts.
func (n *Names) matches(key string, counts func(*node) bool) bool {
	root := n.root()
	_, rest, hasRest := strings.Cut(key, ".")
	return n.matchesBelow(root, key, counts) || hasRest && root != nil && n.matchesBelow(root.star, rest, counts)
}

// matchesBelow is matches for the patterns that continue a node with the key's first word.
func (n *Names) matchesBelow(at *node, key string, counts func(*node) bool) bool {
	first, rest, _ := strings.Cut(key, ".")
	if at != nil {
		at = at.children.get(first)
	}
	if at == nil {
		return false
	}
	found := &n.scratch.found
	defer found.reset()
	n.scratch.matcher.match(at, rest, found)
	return slices.ContainsFunc(found.list, counts)
}

func (n *node) hasQueue(wanted func(*topic.Topic) bool) bool {
	for _, t := range n.targets.all {
		if t.queue != nil && wanted(t.queue) {
			return true
		}
	}
	return false
}

// leadsTo is hasQueue for a whole trie, which may be empty.
func (n *node) leadsTo(wanted func(*topic.Topic) bool) bool {
	if n == nil {
		return false
	}
	for _, child := range n.children.all {
		if child.leadsTo(wanted) {
			return true
		}
	}
	return n.hasQueue(wanted)
}
