package group

import (
	"sync"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/prefix"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// topicName is a topic's Kafka name in its namespace. The topic need not exist.
type topicName struct{ namespace, name string }

func nameOf(t *topic.Topic) topicName { return topicName{t.Namespace, topic.KafkaName(t.Name)} }

// interest describes how a consumer group relates to a topic.
type interest struct {
	isSubscribed bool // a stored member subscribes to the topic
	isReader     bool // such a member may read the topic, or the group remembers it
}

// subscriptionIndex holds the stored subscriptions of all consumer groups by topic. Like
// offsetIndex, it is built by the first query and updated by each later one.
type subscriptionIndex struct {
	mu      sync.Mutex
	feeds   []*prefix.Feed // by subscriptionKeys
	groups  map[groupName]indexedGroup
	byTopic map[topicName]map[groupName]interest
}

type indexedGroup struct {
	topics     []topicName
	emptySince int64 // Unix milliseconds; 0 while the group has members
}

var subscriptionKeys = []string{headPrefix, memberPrefix, rememberedPrefix}

// withSubscriptions calls f with the current index, which f must not keep.
func (c *Coordinator) withSubscriptions(f func(*subscriptionIndex)) {
	x := &c.subscriptions
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.feeds == nil {
		x.groups, x.byTopic = map[groupName]indexedGroup{}, map[topicName]map[groupName]interest{}
		for _, p := range subscriptionKeys {
			x.feeds = append(x.feeds, prefix.NewLazyFeed(c.opts.Store, p))
		}
	}
	var changed groupSet
	restart := func() { // a feed that has lagged does not report the keys that were removed
		for n := range x.groups {
			changed = changed.with(n)
		}
	}
	for i, feed := range x.feeds {
		feed.Poll(restart, func(e logstore.Event) {
			if n, _, err := parseName(subscriptionKeys[i], e.Key); err == nil {
				changed = changed.with(n)
			}
		})
	}
	for n := range changed {
		x.remove(n)
		c.index(n)
	}
	f(x)
}

func (x *subscriptionIndex) remove(n groupName) {
	for _, name := range x.groups[n].topics {
		delete(x.byTopic[name], n)
		if len(x.byTopic[name]) == 0 {
			delete(x.byTopic, name)
		}
	}
	delete(x.groups, n)
}

// index adds a group as it is stored. It skips a value that cannot be decoded, because the group's
// own requests report that.
func (c *Coordinator) index(n groupName) {
	x, topics := &c.subscriptions, map[string]interest{}
	h, _, err := c.storedHead(n)
	isRunning := err == nil && h.members > 0 && h.protocolType == consumerType
	if isRunning {
		for name, isReadable := range c.storedSubscriptions(n) {
			topics[name] = interest{true, isReadable}
		}
	}
	for name := range c.rememberedBy(n) { // after the members, because their names outlast them
		topics[name] = interest{topics[name].isSubscribed, true}
	}
	if !isRunning && len(topics) == 0 {
		return
	}
	g := indexedGroup{emptySince: h.since}
	for name, in := range topics {
		at := topicName{n.namespace, name}
		if x.byTopic[at] == nil {
			x.byTopic[at] = map[groupName]interest{}
		}
		x.byTopic[at][n], g.topics = in, append(g.topics, at)
	}
	x.groups[n] = g
}

func (x *subscriptionIndex) close() {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, feed := range x.feeds {
		feed.Stop()
	}
}
