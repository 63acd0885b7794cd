package stats

import (
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

type missPlace struct {
	group string
	group.TopicPartition
}

// Missed returns what a group has missed in a partition, on all nodes since their start.
func (c *Reader) Missed(name string, t *topic.Topic, partition int) group.Miss {
	if c.misses == nil {
		c.misses = map[missPlace]group.Miss{}
		for _, r := range c.Ask(Question{GroupMisses: true}) {
			for _, m := range r.GroupMisses {
				at := missPlace{m.Group, m.TopicPartition}
				m.Records, m.End = m.Records+c.misses[at].Records, max(m.End, c.misses[at].End)
				c.misses[at] = m
			}
		}
	}
	return c.misses[missPlace{name, group.TopicPartition{Topic: t.ID, Partition: int32(partition)}}]
}

// ForgetMisses calls group.Coordinator.ForgetMisses on all nodes.
func (c *Reader) ForgetMisses(vhost, name string, id topic.ID) {
	c.Ask(Question{Forget: &group.Miss{Namespace: vhost, Group: name, TopicPartition: group.TopicPartition{Topic: id}}})
}

// IsRolledBack reports whether a queue has taken a topic's messages over from a group, which has
// not run since.
func IsRolledBack(g *group.Summary, id topic.ID) bool {
	i, _ := slices.BinarySearchFunc(g.Offsets, id, func(b group.Bookmark, id topic.ID) int { return slices.Compare(b.Topic[:], id[:]) })
	for ; len(g.Members) == 0 && i < len(g.Offsets) && g.Offsets[i].Topic == id; i++ {
		if queue.IsRollbackMark(g.Offsets[i].Metadata) {
			return true
		}
	}
	return false
}
