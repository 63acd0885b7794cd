package group

import (
	"context"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Shares keeps how far share groups have read. Package queue implements it.
type Shares interface {
	// EachShareStart calls f for each partition that the group reads, with the offset below which
	// the group has settled all messages.
	EachShareStart(ctx context.Context, namespace, group string, f func(id topic.ID, partition int, start int64)) error
	// RemovingShares returns the operations that make the group forget all of that.
	RemovingShares(namespace, group string) []logstore.Op
}

// The methods below go by the stored state, so they work on every node.

// IsShareGroup returns the condition that a share group is unchanged. The error is a
// *NotFoundError or a *TypeError if there is no such share group.
func (c *Coordinator) IsShareGroup(namespace, group string) (logstore.Condition, error) {
	h, unchanged, err := c.storedHead(groupName{namespace, group})
	switch {
	case err != nil:
	case h.writes == 0:
		err = &NotFoundError{group}
	case h.kind != Share:
		err = &TypeError{group, h.kind}
	}
	return unchanged, err
}

// ChangeShareGroup commits a transaction if a share group has no members, and creates the group if
// it does not exist. The error may be a *NonEmptyGroupError or a *TypeError. After a conflict it
// calls change again.
func (c *Coordinator) ChangeShareGroup(ctx context.Context, namespace, group string, change func() (logstore.Txn, error)) error {
	if !c.ServesManaged() {
		return ErrNotUpgraded
	}
	n := groupName{namespace, group}
	return c.commitOnce(ctx, n, func() (txn logstore.Txn, err error) {
		h, unchanged, err := c.storedHead(n)
		if err == nil && h.writes > 0 && h.kind != Share {
			err = &TypeError{group, h.kind}
		}
		if err == nil {
			_, err = c.Memberless(namespace, group)
		}
		if err == nil {
			txn, err = change()
		}
		h.writes, h.owner, h.kind, h.protocolType = h.writes+1, 0, Share, shareType
		txn.If, txn.Do = append(txn.If, unchanged), append(txn.Do, logstore.Put(n.headKey(), h.encode()))
		return txn, err
	})
}

func (c *Coordinator) shareStarts(n groupName) (all []Bookmark, err error) {
	if c.opts.Shares != nil {
		err = c.opts.Shares.EachShareStart(c.ctx, n.namespace, n.group, func(id topic.ID, partition int, start int64) {
			all = append(all, Bookmark{TopicPartition: TopicPartition{id, int32(partition)}, Offset: start, LeaderEpoch: -1})
		})
	}
	slices.SortFunc(all, func(a, b Bookmark) int { return comparePartitions(a.TopicPartition, b.TopicPartition) })
	return all, err
}
