package group

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/stored"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Shares keeps how far share groups have read. Package queue implements it.
type Shares interface {
	// EachSharePosition calls f for each partition that the groups read, with the offset below which
	// the group has settled all messages, and the number of its unsettled messages.
	EachSharePosition(ctx context.Context, namespace string, groups []string, f func(group string, id topic.ID, partition int, start, lag int64)) error
	// RemovingShares returns the operations that make the group forget its positions.
	RemovingShares(namespace, group string) []logstore.Op
	// ConsumerTimeout returns how long a consumer may hold a message of a queue; 0 means forever.
	ConsumerTimeout(queue *topic.Topic) time.Duration
}

// The methods below use the stored state, so they work on every node.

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

// ShareBeginning returns the offsets at which a share group's settings make it begin to read t.
func (c *Coordinator) ShareBeginning(ctx context.Context, group string, t *topic.Topic) ([]int64, error) {
	terms, starts := c.ShareTerms(t.Namespace, group), make([]int64, len(t.Shards))
	err := c.opts.Store.SearchEach(t.Shards, func(i int) error {
		first, end, err := c.opts.Store.Bounds(t.Shards[i])
		starts[i] = end
		if terms.Earliest {
			starts[i] = first
		} else if c.opts.Restored.IsRecent(c.opts.Now()) { // the restore may have lost the group
			starts[i] = min(max(c.opts.Restored.Offset(t.Shards[i]), first), end)
		}
		if err != nil || terms.Earliest || terms.Since.IsZero() {
			return err
		}
		offset, _, found, err := c.opts.Store.OffsetByTime(ctx, t.Shards[i], terms.Since.UnixMilli())
		if found {
			starts[i] = min(starts[i], offset)
		}
		if err == nil {
			c.opts.Topics.NoteSearch(t, t.Shards[i], terms.Since.UnixMilli(), starts[i], func() string { return fmt.Sprintf("Kafka share group %.128q", group) })
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return starts, nil
}

// ChangeShareGroup commits a transaction if a share group has no members, and creates the group if
// it does not exist. The error may be a *NonEmptyGroupError or a *TypeError. After a conflict it
// calls change again.
func (c *Coordinator) ChangeShareGroup(ctx context.Context, namespace, group string, change func() (logstore.Txn, error)) error {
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

// addShareStarts gives the summaries of share groups their offsets and lags.
func (c *Coordinator) addShareStarts(namespace string, all []Summary) (err error) {
	byName := map[string]*Summary{}
	for i := range all {
		if all[i].Type == Share {
			byName[all[i].Name], all[i].Lags = &all[i], map[TopicPartition]int64{}
		}
	}
	if len(byName) == 0 || c.opts.Shares == nil {
		return nil
	}
	err = c.opts.Shares.EachSharePosition(c.ctx, namespace, slices.Collect(maps.Keys(byName)), func(group string, id topic.ID, partition int, start, lag int64) {
		s, p := byName[group], TopicPartition{id, int32(partition)}
		s.Offsets, s.Lags[p] = append(s.Offsets, Bookmark{TopicPartition: p, Offset: start, LeaderEpoch: -1}), lag
	})
	for _, s := range byName {
		slices.SortFunc(s.Offsets, func(a, b Bookmark) int { return comparePartitions(a.TopicPartition, b.TopicPartition) })
	}
	return err
}

// HasMember reports whether a group has a member with this ID.
func (c *Coordinator) HasMember(namespace, group, id string) (found bool) {
	encoded := stored.AppendText(nil, id) // it follows the version; decoding would be slow in a large group
	c.opts.Store.Scan(groupName{namespace, group}.key(memberPrefix), func(_ string, value []byte) bool {
		found = len(value) > 0 && bytes.HasPrefix(value[1:], encoded)
		return !found
	})
	return found
}
