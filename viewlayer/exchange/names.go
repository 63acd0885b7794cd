package exchange

import (
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Names finds out whether a plain name of AMQP 1.0 is in use as a queue, or as a topic, which is a
// routing key of amq.topic. It answers by what this node knows, and belongs to one goroutine.
//
// A pattern counts only if it begins with a word, or * and a word. Otherwise its subscriber may
// watch all topics, and would turn every name into one.
type Names struct {
	Router    *Router
	Namespace string

	scratch Route
}

// HasQueue reports whether a queue, a stream or a topic of Kafka has the name.
func (n *Names) HasQueue(name string) bool {
	_, err := n.Router.topics.Find(n.Namespace, name)
	return err == nil
}

// IsKey reports whether a binding has exactly this key.
func (n *Names) IsKey(key string) bool {
	at := n.root()
	for word := range strings.SplitSeq(key, ".") {
		if at != nil {
			at = at.children.get(word)
		}
	}
	return at != nil && at.hasBindings()
}

// HasSubscribers reports whether a binding or an MQTT session matches the key. For a key of one
// word the sessions do not count, because they read a queue of that name too.
func (n *Names) HasSubscribers(key string) bool {
	if n.matches(key, func(*node) bool { return true }) {
		return true
	}
	if n.Router.callers == nil || !strings.Contains(key, ".") {
		return false
	}
	n.scratch.buffer = message.AppendSwapped(n.scratch.buffer[:0], []byte(key))
	return n.Router.callers(n.Namespace, n.scratch.buffer)
}

// Reaches reports whether the key matches the binding of a wanted queue, whatever its selector.
func (n *Names) Reaches(key string, wanted func(*topic.Topic) bool) bool {
	return n.matches(key, func(at *node) bool { return at.hasQueue(wanted) || at.selecting.leadsTo(wanted) })
}

func (n *Names) root() *node {
	t := n.Router.table.Load()
	return t.tries.get(n.scratch.lookUp(t, n.Namespace, topicExchange).id)
}

// matches reports whether one of the nodes counts that match a key.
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
