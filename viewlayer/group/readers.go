package group

import (
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Readers calls need with the offset from which each group that reads one of the topics goes on in
// each partition, whichever node coordinates the group. A group reads a topic if it has committed
// an offset in any partition, or has a member that subscribes to it. Where such a group has
// committed nothing, it needs the partition from its start. Readers implements queue.Readers.
func (c *Coordinator) Readers(topics []*topic.Topic, need func(t *topic.Topic, partition int, offset int64)) error {
	// Members are read first: a group that commits and leaves meanwhile is then seen at least once.
	reading, err := c.subscribers(topics)
	if err != nil {
		return err
	}
	x := &c.committed
	x.mu.Lock()
	defer x.mu.Unlock()
	if err := x.update(c.opts.Store); err != nil {
		return err
	}
	for i, t := range topics {
		groups := reading[i]
		for part := range t.Shards {
			for name := range x.offsets[TopicPartition{t.ID, int32(part)}] {
				groups = groups.with(name)
			}
		}
		for part := range t.Shards {
			offsets := x.offsets[TopicPartition{t.ID, int32(part)}]
			for name := range groups {
				need(t, part, offsets[name])
			}
		}
	}
	return nil
}

// groupSet is a set of groups. The nil set is empty.
type groupSet map[groupName]struct{}

func (s groupSet) with(n groupName) groupSet {
	if s == nil {
		s = groupSet{}
	}
	s[n] = struct{}{}
	return s
}

// subscribers returns for each topic the groups whose members subscribe to it. Members are stored
// before they learn their assignment, so none that reads is left out. Members that are still
// joining are known only to their group's coordinator.
func (c *Coordinator) subscribers(topics []*topic.Topic) ([]groupSet, error) {
	type place struct{ namespace, name string }
	index := make(map[place]int, len(topics))
	for i, t := range topics {
		index[place{t.Namespace, topic.KafkaName(t.Name)}] = i
	}
	groups := make([]groupSet, len(topics))
	add := func(n groupName, m *member) {
		m.eachReadable(func(name string) {
			if at, ok := index[place{n.namespace, name}]; ok {
				groups[at] = groups[at].with(n)
			}
		})
	}
	err := c.eachJoining(add)
	c.eachStoredConsumer(add)
	return groups, err
}

// eachJoining calls f for the members of this node's consumer groups that are rebalancing.
func (c *Coordinator) eachJoining(f func(groupName, *member)) error {
	for _, g := range c.loaded() {
		if err := c.acquire(g); err != nil {
			return err
		}
		if !g.gone && g.state != Stable && g.protocolType == consumerType {
			for _, m := range g.members {
				f(g.name, m)
			}
		}
		g.turn.Unlock()
	}
	return nil
}

// eachStoredConsumer calls f for the stored members of all consumer groups. It leaves out a value
// that cannot be decoded; the group's own requests report that.
func (c *Coordinator) eachStoredConsumer(f func(groupName, *member)) {
	var last groupName
	consumes := false
	c.opts.Store.Scan(memberPrefix, func(key string, value []byte) bool {
		n, _, err := parseName(memberPrefix, key)
		if err == nil && n != last {
			raw, _ := c.opts.Store.Get(n.headKey())
			h, err := decodeHead(n.headKey(), raw)
			last, consumes = n, err == nil && h.protocolType == consumerType
		}
		if err == nil && consumes {
			if m, err := decodeMember(key, value); err == nil {
				f(n, m)
			}
		}
		return true
	})
}
