package group

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A queue that moves to a group, or back, changes its cursor and the group's offsets in one
// transaction. The methods of this file supply the group's part of it. They use the stored state,
// so they work on every node, whichever node coordinates the group.

const membersNamed = 5

// Committed returns the group's committed offset in each partition of a topic, or -1 where it has
// none. The conditions hold while all of them stay as they are.
func (c *Coordinator) Committed(group string, t *topic.Topic) (offsets []int64, unchanged []logstore.Condition, err error) {
	n := groupName{t.Namespace, group}
	for i := range t.Shards {
		b := Bookmark{TopicPartition: TopicPartition{t.ID, int32(i)}, Offset: -1}
		key := n.bookmarkKey(b.TopicPartition)
		raw, ok := c.opts.Store.Get(key)
		if ok {
			if b, err = decodeBookmark(key, b.TopicPartition, raw); err != nil {
				return nil, nil, err
			}
		}
		offsets, unchanged = append(offsets, max(b.Offset, -1)), append(unchanged, logstore.KeyUnchanged(key, raw))
	}
	return offsets, unchanged, nil
}

// CommittedMetadata maps each topic in which the group has offsets to their metadata, or to "" if
// the partitions differ.
func (c *Coordinator) CommittedMetadata(namespace, group string) (map[topic.ID]string, error) {
	bookmarks, err := c.FetchAll(namespace, group)
	all := map[topic.ID]string{}
	for _, b := range bookmarks {
		if earlier, seen := all[b.Topic]; seen && earlier != b.Metadata {
			b.Metadata = ""
		}
		all[b.Topic] = b.Metadata
	}
	return all, err
}

// Memberless returns the condition that a group still has no members. If it has some, the error is
// a *NonEmptyGroupError and names them. A client that is joining counts once it is given
// partitions.
func (c *Coordinator) Memberless(namespace, group string) (logstore.Condition, error) {
	n := groupName{namespace, group}
	if err := n.check(); err != nil {
		return logstore.Condition{}, err
	}
	h, unchanged, err := c.storedHead(n)
	if err != nil || h.members == 0 {
		return unchanged, err
	}
	var names []string
	for i := range min(h.members, membersNamed) {
		raw, _ := c.opts.Store.Get(n.memberKey(i))
		if m, err := decodeMember(n.memberKey(i), raw); err == nil { // the member may just have left
			names = append(names, fmt.Sprintf("%.100q at %s", m.clientID, m.host))
		}
	}
	if h.members > membersNamed {
		names = append(names, fmt.Sprintf("and %d more", h.members-membersNamed))
	}
	return unchanged, fmt.Errorf("%w (%s)", &NonEmptyGroupError{group}, strings.Join(names, ", "))
}

// Unsubscribed is Memberless for a group that may go on reading other topics. The condition holds
// while the members and their subscriptions stay as they are.
func (c *Coordinator) Unsubscribed(group string, t *topic.Topic) (logstore.Condition, error) {
	n := groupName{t.Namespace, group}
	h, unchanged, err := c.storedHead(n)
	if err != nil || h.members == 0 || h.protocolType != consumerType { // only consumers name their topics
		return c.Memberless(t.Namespace, group)
	}
	var names []string
	for i := range h.members {
		raw, _ := c.opts.Store.Get(n.memberKey(i))
		m, err := decodeMember(n.memberKey(i), raw)
		if err != nil && c.headIsStill(n, h) {
			return unchanged, err
		}
		if err == nil && m.reads(t) { // otherwise the member has just left, and the condition fails
			names = append(names, fmt.Sprintf("%.100q at %s", m.clientID, m.host))
		}
	}
	if len(names) == 0 {
		return unchanged, nil
	}
	if more := len(names) - membersNamed; more > 0 {
		names = append(names[:membersNamed], fmt.Sprintf("and %d more", more))
	}
	return unchanged, fmt.Errorf("%w (the members that subscribe to '%s': %s)", &NonEmptyGroupError{group}, t.Name, strings.Join(names, ", "))
}

func (c *Coordinator) headIsStill(n groupName, h head) bool {
	now, _, err := c.storedHead(n)
	return err != nil || now == h
}

// reads reports whether a member subscribes to a topic, or has yet to give up partitions of it and
// may commit as it does so. A member whose subscription is not understood may read any topic.
func (m *member) reads(t *topic.Topic) bool {
	name, subscribes := topic.KafkaName(t.Name), false
	if understood := m.eachTopic(func(s string) { subscribes = subscribes || s == name }); subscribes || !understood {
		return true
	}
	if m.holding != nil {
		return m.assigned.hasTopic(t.ID) || m.revoking.hasTopic(t.ID)
	}
	return slices.ContainsFunc(m.protocols, func(p Protocol) bool {
		var s kmsg.ConsumerMemberMetadata
		return s.ReadFrom(p.Metadata) == nil && slices.ContainsFunc(s.OwnedPartitions,
			func(owned kmsg.ConsumerMemberMetadataOwnedPartition) bool {
				return owned.Topic == name && len(owned.Partitions) > 0
			})
	})
}

func (s partitions) hasTopic(id topic.ID) bool {
	for p := range s {
		if p.Topic == id {
			return true
		}
	}
	return false
}

// Committing returns a transaction that commits offsets for the partitions from first on, and
// creates the group if necessary.
func (c *Coordinator) Committing(group string, t *topic.Topic, first int, offsets []int64) (logstore.Txn, error) {
	return c.CommittingWithMetadata(group, t, first, offsets, "")
}

// CommittingWithMetadata is Committing for offsets that carry metadata.
func (c *Coordinator) CommittingWithMetadata(group string, t *topic.Topic, first int, offsets []int64, metadata string) (logstore.Txn, error) {
	n, now := groupName{t.Namespace, group}, c.opts.Now().UnixMilli()
	h, unchanged, err := c.storedHead(n)
	if h.kind == Share {
		return logstore.Txn{}, &TypeError{group, Share}
	}
	txn := logstore.Txn{If: []logstore.Condition{unchanged}}
	if h.members == 0 {
		// The new head fences commits that are in progress, and restarts the retention of the offsets.
		h.writes, h.since, h.owner = h.writes+1, now, 0
		txn.Do = append(txn.Do, logstore.Put(n.headKey(), h.encode()))
	}
	for i, offset := range offsets {
		b := Bookmark{TopicPartition: TopicPartition{t.ID, int32(first + i)}, Offset: offset, LeaderEpoch: -1, Metadata: metadata, Committed: now}
		key := n.bookmarkKey(b.TopicPartition)
		value, _ := c.replacing(key, b)
		txn.Do = append(txn.Do, logstore.Put(key, value))
	}
	return txn, err
}

// storedHead returns the zero head for a group that is not stored.
func (c *Coordinator) storedHead(n groupName) (h head, unchanged logstore.Condition, err error) {
	raw, ok := c.opts.Store.Get(n.headKey())
	if ok {
		h, err = decodeHead(n.headKey(), raw)
	}
	return h, logstore.KeyUnchanged(n.headKey(), raw), err
}
