package queue

import (
	"crypto/subtle"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/cutover"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A cutover normally starts the group at the ends of the topics, because the queue has had the
// earlier messages. If the group has read a topic before, that can skip records which nobody has
// handled. This file decides what happens to them (docs/design/cutover.md#unread-records).

// metadataGroups is an optional extension of Groups that stores metadata with the offsets.
type metadataGroups interface {
	CommittedMetadata(namespace, group string) (map[topic.ID]string, error)
	CommittingWithMetadata(group string, t *topic.Topic, first int, offsets []int64, metadata string) (logstore.Txn, error)
}

func (m *moves) committedMetadata(namespace, group string) (map[topic.ID]string, error) {
	if groups, ok := m.groups.(metadataGroups); ok {
		return groups.CommittedMetadata(namespace, group)
	}
	return nil, nil
}

func (m *moves) commitOffsets(group string, t *topic.Topic, offsets []int64, metadata string, txn *logstore.Txn) (err error) {
	var commit logstore.Txn
	if groups, ok := m.groups.(metadataGroups); ok {
		commit, err = groups.CommittingWithMetadata(group, t, 0, offsets, metadata)
	} else {
		commit, err = m.groups.Committing(group, t, 0, offsets)
	}
	extendTxn(txn, commit)
	return err
}

const rollbackMarkPrefix = "rollback"

// rollbackMark returns the offset metadata that marks a rollback to these queues. It is valid
// base64, because Kafka Streams decodes the metadata of its offsets.
func (all cutQueues) rollbackMark() string {
	var ids topic.ID
	for _, c := range all {
		subtle.XORBytes(ids[:], ids[:], c.topic.ID[:])
	}
	return fmt.Sprintf("%s%x", rollbackMarkPrefix, ids[:])
}

// groupStart says where the group continues in a topic that a cutover adds.
type groupStart uint8

const (
	startAtEnd         groupStart = iota
	startAtEndBySample            // the queues have probably had the unread records
	startAtCommitted              // or at the first record, in a partition without an offset
	startUntouched                // the group may be running, so its offsets are not written
	startUndecided                // the queues may or may not have had the unread records
)

// chooseStarts sets c.starts, and requires that the group is stopped wherever it gets new offsets.
func (c *cutoverRun) chooseStarts(txn *logstore.Txn) error {
	m, extends := &c.q.v.moves, c.queues[0].state != nil
	metadata, err := m.committedMetadata(c.q.t.Namespace, c.Group)
	if err != nil {
		return err
	}
	var stopped []*topic.Topic
	sample := routeSample{queues: c.queues}
	c.starts = map[topic.ID]groupStart{}
	for _, t := range c.added {
		committed, unchanged, err := m.groups.Committed(c.Group, t)
		if err != nil {
			return err
		}
		_, running := m.requireUnsubscribed(c.Group, t)
		isRolledBack := metadata[t.ID] == c.queues.rollbackMark()
		hasRead := !isRolledBack && slices.Max(committed) >= 0
		switch {
		case c.KeepOffsets, extends && running != nil && !c.SkipUnread:
			c.starts[t.ID] = startUntouched
			continue
		case c.SkipUnread:
		case c.KeepUnread, hasRead && extends:
			c.starts[t.ID] = startAtCommitted
		case hasRead:
			c.starts[t.ID] = startUndecided
		case isRolledBack || extends:
			c.starts[t.ID] = startAtEndBySample
			if misses, err := sample.missesQueues(t, committed); err != nil {
				return err
			} else if misses {
				c.starts[t.ID] = startUndecided
			}
		}
		stopped, txn.If = append(stopped, t), append(txn.If, unchanged...)
	}
	return m.requireStopped(c.Move, stopped, txn, &c.done)
}

// reliesOnBacklog reports whether the group may skip messages that still wait in the queues.
func (c *cutoverRun) reliesOnBacklog() bool {
	return len(c.added) == 0 || slices.ContainsFunc(c.added, func(t *topic.Topic) bool {
		return c.starts[t.ID] != startAtCommitted && c.starts[t.ID] != startUntouched
	})
}

// startOffsets returns the offsets from which the records of an added topic belong to the group.
// The result is exact only while the fence blocks publishers.
func (c *cutoverRun) startOffsets(t *topic.Topic) (offsets []int64, _ error) {
	v, start := c.q.v, c.starts[t.ID]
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
	if start == startAtEndBySample {
		c.skipped += unread
		return ends, nil
	}
	if start == startUndecided && unread > 0 && c.queues.haveHadMessages() {
		return nil, c.q.refuseMove(fmt.Sprintf("is not cut over to topic %q, because group %.255q has not read %d of its records, which the queue may not have had; "+
			"add -unread keep to leave them to the group, or -unread skip if the queue's consumers have got them", t.Name, c.Group, unread))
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

// routeSample looks for records that the bindings route to none of the queues.
type routeSample struct {
	queues    cutQueues
	rerouters []rerouter
	reader    partition.Reader
}

// sampleBytes and sampleNewest bound a sample, because a group can be weeks behind.
const sampleBytes, sampleNewest = 64 << 10, 16

// missesQueues reports whether an unread record is routed to none of the queues. It only samples
// the oldest and newest unread records of each partition.
func (s *routeSample) missesQueues(t *topic.Topic, committed []int64) (bool, error) {
	v, r := s.queues[0].q.v, &s.reader
	for _, c := range s.queues[len(s.rerouters):] {
		s.rerouters = append(s.rerouters, v.router.PartitionRerouter(c.topic))
	}
	for part, sh := range t.Shards {
		first, end, err := v.store.Bounds(sh)
		if err != nil {
			return false, err
		}
		reaches := func(reroute rerouter) bool {
			_, match, _ := reroute(t, part, r.Current()) // on error, match is Unrouted
			return match != cutover.Unrouted
		}
		oldest := min(max(committed[part], first), end)
		if gap, found := partition.GapAt(v.store, sh, end); found { // left by a restore
			end = gap.From
		}
		for _, from := range []int64{oldest, max(oldest, end-sampleNewest)} {
			if _, err := r.Load(v.store, sh, from, sampleBytes); err != nil {
				return false, err
			}
			for r.NextBatch(true) {
				for r.Next() {
					isCaptured := t.Captures() && !message.IsFromKafka(r.Record()) // may belong to another service
					if !isCaptured && !slices.ContainsFunc(s.rerouters, reaches) {
						return true, nil
					}
				}
			}
			if r.Err() != nil {
				return false, r.Err()
			}
		}
	}
	return false, nil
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
	metadata, err := v.moves.committedMetadata(queue.Namespace, c.Group)
	ignored := map[string]bool{}
	for id, mark := range metadata {
		t, err := v.topics.FindID(id)
		if err == nil && !t.IsQueue() && cutover.QueueOf(v.store, id, c.Group) == "" &&
			!strings.HasPrefix(mark, rollbackMarkPrefix) && (c.MayName == nil || c.MayName(t)) {
			ignored[t.Name] = true
		}
	}
	if len(ignored) > 0 {
		warnings = append(warnings, fmt.Sprintf("the group also reads the topics %.1000q, whose unread records the rollback does not copy; "+
			"to include them, first repeat the cutover with these topics added", strings.Join(slices.Sorted(maps.Keys(ignored)), ",")))
	}
	return warnings, err
}
