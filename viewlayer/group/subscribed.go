package group

import (
	"slices"

	"github.com/polylog-broker/polylog/logstore/revision"
)

// EachSubscribed calls f with the Kafka name of each topic in the metadata of a member. Only the
// members of consumer groups and share groups name topics.
func EachSubscribed(protocolType string, metadata []byte, f func(topic string)) {
	if protocolType == consumerType || protocolType == shareType {
		subscribedTopics(metadata, func(name []byte) { f(string(name)) })
	}
}

// AdmitsUnreadable reports whether a member may subscribe to topics that it may not read. In a
// cluster that needs all nodes to be upgraded.
func (c *Coordinator) AdmitsUnreadable() bool {
	return c.opts.Store.AllHaveRevision(revision.UnreadableTopics)
}

// eachReadable is eachTopic without the topics that the member was not allowed to read.
func (m *member) eachReadable(f func(string)) {
	m.eachTopic(func(name string) {
		if _, unreadable := slices.BinarySearch(m.unreadable, name); !unreadable {
			f(name)
		}
	})
}

// ReadBy returns the Kafka names of the topics that a member reads, at a cost that does not depend
// on the other members. It returns none if this coordinator does not have the member.
func (c *Coordinator) ReadBy(namespace, group, memberID string) (names []string) {
	g, err := c.lock(groupName{namespace, group})
	if err != nil {
		return nil
	}
	defer c.unlockLater(g)
	if m := g.byID[memberID]; m != nil && (g.protocolType == consumerType || g.protocolType == shareType) {
		m.eachReadable(func(name string) { names = append(names, name) })
	}
	return names
}
