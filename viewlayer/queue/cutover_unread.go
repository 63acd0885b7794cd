package queue

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/cutover"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A cutover normally starts the group at the ends of the topics, because the queue has had the
// earlier messages. If the group has read a topic before, that can skip records which nobody has
// handled. This file decides what happens to them (docs/internals/cutover.md#unread-records).

func (m *moves) commitOffsets(group string, t *topic.Topic, offsets []int64, metadata string, txn *logstore.Txn) error {
	commit, err := m.groups.CommittingWithMetadata(group, t, 0, offsets, metadata)
	extendTxn(txn, commit)
	return err
}

// groupStart says where the group continues in a topic that a cutover adds.
type groupStart uint8

const (
	startAtEnd       groupStart = iota
	startVerified               // after the records that verifyUnread has checked
	startAtCommitted            // at the committed offset, or at the first record if there is none
	startUntouched              // the group may be running, so its offsets are not written
	startQueued                 // at the committed offset, or at the first record that waits in the queues
	startUndecided              // the queues may or may not have had the unread records
)

// chooseStarts sets c.starts, and requires that the group is stopped wherever it gets new offsets.
func (c *cutoverRun) chooseStarts(txn *logstore.Txn) error {
	m, extends := &c.q.v.moves, c.queues[0].state != nil
	metadata, err := m.groups.CommittedMetadata(c.q.t.Namespace, c.Group)
	if err != nil {
		return err
	}
	var stopped []*topic.Topic
	c.starts, c.marks = map[topic.ID]groupStart{}, metadata
	for _, t := range c.added {
		committed, unchanged, err := m.groups.Committed(c.Group, t)
		if err != nil {
			return err
		}
		_, running := m.groups.Unsubscribed(c.Group, t)
		isRolledBack := strings.HasPrefix(metadata[t.ID], c.queues.rollbackMark())
		hasRead := !isRolledBack && slices.Max(committed) >= 0
		switch {
		case c.KeepOffsets, extends && running != nil && !c.SkipUnread:
			c.starts[t.ID] = startUntouched
			continue
		case c.SkipUnread:
		case c.QueuedUnread:
			c.starts[t.ID] = startQueued
		case c.KeepUnread, hasRead && extends:
			c.starts[t.ID] = startAtCommitted
		case isRolledBack:
			c.starts[t.ID] = startVerified
		case hasRead || extends:
			c.starts[t.ID] = startUndecided
		}
		stopped, txn.If = append(stopped, t), append(txn.If, unchanged...)
	}
	return m.requireStopped(c.Move, stopped, txn, &c.done)
}

// reliesOnBacklog reports whether the group may skip messages that still wait in the queues.
func (c *cutoverRun) reliesOnBacklog() bool {
	return len(c.added) == 0 || slices.ContainsFunc(c.added, func(t *topic.Topic) bool {
		return !slices.Contains([]groupStart{startAtCommitted, startUntouched}, c.starts[t.ID])
	})
}

// startOffsets returns the offsets from which the records of an added topic belong to the group.
// The result is exact only while the fence blocks publishers.
func (c *cutoverRun) startOffsets(t *topic.Topic) (offsets []int64, _ error) {
	v, start := c.q.v, c.starts[t.ID]
	if start == startVerified || start == startQueued { // the queue's consumers have had no later record
		for _, sh := range t.Shards {
			offsets = append(offsets, c.verified[sh])
		}
		return offsets, nil
	}
	ends, err := v.endsOf(t)
	if err != nil || start == startAtEnd {
		return ends, err
	}
	at, err := v.moves.describeTopics(c.Group, []*topic.Topic{t}, nil)
	if err != nil {
		return nil, err
	}
	var unread int64
	for i, p := range at[0].Partitions {
		first, _, err := v.store.Bounds(t.Shards[i])
		if err != nil {
			return nil, err
		}
		offsets, unread = append(offsets, min(max(p.Offset, first), ends[i])), unread+p.Waiting
	}
	if start == startUndecided && unread > 0 && c.queues.haveHadMessages() {
		return nil, c.q.refuseMove(fmt.Sprintf("is not cut over to topic %q, because group %.255q has not read %d of its records, which the queue may not have had; "+
			"add -unread keep to leave them to the group, -unread skip if the queue's consumers have got them, "+
			"or -unread queued if the group has already replaced those consumers", t.Name, c.Group, unread))
	}
	return offsets, nil
}

func (all cutQueues) haveHadMessages() bool {
	return slices.ContainsFunc(all, func(c cutQueue) bool {
		return slices.ContainsFunc(c.topic.Shards, func(sh logstore.Shard) bool {
			end, err := c.q.v.store.Next(sh)
			return err != nil || end > partition.Skipped(c.q.v.store, sh, 0, end)
		})
	})
}

// groupWarnings warns if the group's offsets may not show what the service has handled.
func (c *chunk) groupWarnings() (warnings []string, _ error) {
	v, queue := c.q.v, c.queues[0].topic
	unread, hasCommitted := int64(0), false
	for i, t := range c.topics {
		starts := cutoverOf(queue).Starts(v.store, t.ID)
		for part, p := range c.done.Topics[i].Partitions {
			unread, hasCommitted = unread+p.Waiting, hasCommitted || p.Previous >= 0 && p.Previous != starts.Of(part)
		}
	}
	if unread > 0 && !hasCommitted {
		warnings = append(warnings, fmt.Sprintf("group %.255q has committed nothing since the cutover; if the service runs under another group name, "+
			"the queue's consumers repeat up to %d messages (see polylog group list)", c.Group, unread))
	}
	metadata, err := v.moves.groups.CommittedMetadata(queue.Namespace, c.Group)
	ignored := map[string]bool{}
	for id, mark := range metadata {
		t, err := v.topics.FindID(id)
		if err == nil && !t.IsQueue() && cutover.QueueOf(v.store, id, c.Group) == "" &&
			!strings.HasPrefix(mark, rollbackMarkPrefix) && c.mayName(t) {
			ignored[t.Name] = true
		}
	}
	if len(ignored) > 0 {
		warnings = append(warnings, fmt.Sprintf("the group also reads the topics %.1000q, whose unread records the rollback does not copy; "+
			"to include them, first repeat the cutover with these topics added", strings.Join(slices.Sorted(maps.Keys(ignored)), ",")))
	}
	return warnings, err
}
