package group

import (
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// The groups and offsets that Extending covers must fit into the transaction that adds partitions.
const (
	extendedGroupsMax  = logstore.MaxConditions / 2
	extendedOffsetsMax = logstore.MaxOps / 2
)

// Extending returns the transaction that gives the groups that read a topic the offset 0 in the
// partitions that the topic is about to gain. It skips the group of a moved queue, which the queue
// handles itself. It takes no group's lock, so a publisher may call it with any lock held.
func (c *Coordinator) Extending(t *topic.Topic, partitions int) (txn logstore.Txn, err error) {
	groups, err := c.storedReaders(t)
	if err != nil {
		return txn, err
	}
	starts := make([]int64, partitions-len(t.Shards))
	for n := range groups {
		if len(txn.If) == extendedGroupsMax || len(txn.Do)+len(starts) > extendedOffsetsMax {
			break
		}
		h, unchanged, err := c.storedHead(n)
		if err != nil || h == (head{}) || h.kind == Share || n.group == t.MovedTo {
			continue // an unreadable group must not stop the topic; its own requests report it
		}
		commit, err := c.Committing(n.group, t, len(t.Shards), starts)
		if err != nil {
			continue
		}
		// The earlier read is the condition, so that a group that was just deleted is not created.
		txn.If, txn.Do = append(txn.If, unchanged), append(txn.Do, commit.Do...)
	}
	return txn, nil
}

// storedReaders returns the groups that have an offset in the topic, or a stored member that
// subscribes to it.
func (c *Coordinator) storedReaders(t *topic.Topic) (groups groupSet, err error) {
	c.withSubscriptions(func(x *subscriptionIndex) {
		for n, in := range x.byTopic[nameOf(t)] {
			if in.isSubscribed {
				groups = groups.with(n)
			}
		}
	})
	x := &c.committed
	x.mu.Lock()
	defer x.mu.Unlock()
	if err := x.update(c.opts.Store); err != nil {
		return nil, err
	}
	for part := range t.Shards {
		for n := range x.offsets[TopicPartition{t.ID, int32(part)}] {
			groups = groups.with(n)
		}
	}
	return groups, nil
}
