package group

import (
	"slices"

	"github.com/polylog-broker/polylog/logstore"
)

// EachSubscribed calls f with the Kafka name of each topic in the metadata of a member. Only the
// members of consumer groups and share groups name topics.
func EachSubscribed(protocolType string, metadata []byte, f func(topic string)) {
	if protocolType == consumerType || protocolType == shareType {
		subscribedTopics(metadata, func(name []byte) { f(string(name)) })
	}
}

// mayReadName reports whether the member was allowed to read a topic that it subscribes to.
func (m *member) mayReadName(name string) bool {
	_, isUnreadable := slices.BinarySearch(m.unreadable, name)
	return !isUnreadable
}

// SubscribedBy returns the Kafka names of the topics that a member subscribes to, at a cost that
// does not depend on the other members. It returns none if this coordinator does not have the
// member.
func (c *Coordinator) SubscribedBy(namespace, group, memberID string) (names []string) {
	g, err := c.lock(groupName{namespace, group})
	if err != nil {
		return nil
	}
	defer c.unlockLater(g)
	if m := g.byID[memberID]; m != nil && (g.protocolType == consumerType || g.protocolType == shareType) {
		m.eachTopic(func(name string) { names = append(names, name) })
	}
	return names
}

// SetUnreadable replaces the topics that a member may not read, as in a JoinRequest. The member
// keeps its partitions, so its other topics are not disturbed.
func (c *Coordinator) SetUnreadable(namespace, group, memberID string, names []string) error {
	g, err := c.lock(groupName{namespace, group})
	if err != nil {
		return err
	}
	defer c.unlockLater(g)
	m, unreadable := g.byID[memberID], sortedSet(names)
	if m == nil || slices.Equal(unreadable, m.unreadable) {
		return nil
	}
	m.unreadable = unreadable
	switch {
	case g.managed != nil:
		g.isResubscribed = true
		g.touch(m)
		return g.flush()
	case g.state != Stable: // the end of the rebalance stores the member
		return nil
	}
	// The head is unchanged, so that no commit of another member has to be retried.
	if err := g.write(append(g.remembering(), logstore.Put(g.name.memberKey(slices.Index(g.members, m)), m.encode()))); err != nil {
		return g.abandon(err)
	}
	return nil
}
