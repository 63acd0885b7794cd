package queue

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/viewlayer/internal/cutover"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// AMQP workers can consume a topic that Kafka or MQTT clients have created. Neither side sees the
// other, so neither may delete what the other was promised:
//
//   - While a topic has workers, retention, compaction and Kafka's deletions spare its unsettled
//     messages. The same holds for the unread records of a cutover's group.
//   - queue.delete only ends the workers. The topic and its records stay (delete_generation.go).
//
// A topic has workers from its first consumer or Get that is not a stream's. They expire like an
// empty consumer group, so that one debugging consumer does not end retention for good.

const workersPrefix = "workers/"

// TopicWorkers looks after the AMQP workers of the topics that are not queues.
type TopicWorkers struct{ v *View }

// WorkersOfTopics returns the TopicWorkers of a view.
func WorkersOfTopics(v *View) TopicWorkers { return TopicWorkers{v} }

// workersState is the stored state of a topic's workers. It is valid while the cursors have its
// digest, so that a take revives expired workers without writing the key.
type workersState struct {
	digest    uint64
	idleSince int64 // Unix milliseconds, or workersEnded
}

const workersEnded = 0

func (w workersState) encode() []byte {
	return binary.BigEndian.AppendUint64(number(w.digest), uint64(w.idleSince))
}

func digestOf(cursors []cursor) uint64 {
	digest := xxhash.New()
	for _, c := range cursors {
		digest.Write(c.raw) // it cannot fail
	}
	return digest.Sum64()
}

// workersEndedAt ends the workers in a transaction that moves the cursors to these offsets.
func workersEndedAt(t *topic.Topic, offsets []int64) logstore.Op {
	cursors := make([]cursor, len(offsets))
	for part, offset := range offsets {
		_, cursors[part] = cursors[part].move(offset)
	}
	return logstore.Put(ofTopic(workersPrefix, t.ID), workersState{digestOf(cursors), workersEnded}.encode())
}

// stateOf returns the state that applies now, and whether the topic has ever had workers.
func (tw TopicWorkers) stateOf(t *topic.Topic) (w workersState, wereThere bool, err error) {
	cursors, err := tw.v.readCursors(t)
	if err != nil || !tw.v.hasHadConsumer(t) && !slices.ContainsFunc(cursors, func(c cursor) bool { return c.raw != nil }) {
		return w, false, err
	}
	w = workersState{digestOf(cursors), tw.v.now().UnixMilli()}
	raw, _ := tw.v.store.Get(ofTopic(workersPrefix, t.ID))
	since, isValid := bytes.CutPrefix(raw, number(w.digest))
	switch {
	case t.MovedTo != "" || tw.hasConsumer(t):
	case isValid && len(since) == 8:
		w.idleSince = int64(binary.BigEndian.Uint64(since))
	case raw == nil && tw.wereOvertaken(t, cursors):
		w.idleSince = workersEnded
	}
	return w, true, nil
}

// wereOvertaken reports whether retention has passed all cursors. Data from before revision 12 has
// no state, and a consumer that left long ago must not stop its retention.
func (tw TopicWorkers) wereOvertaken(t *topic.Topic, cursors []cursor) (overtaken bool) {
	for part, c := range cursors {
		if c.raw == nil {
			continue
		}
		if first, _, err := tw.v.store.Bounds(t.Shards[part]); err != nil || first <= c.at {
			return false
		}
		overtaken = true
	}
	return overtaken
}

// hasConsumer reports whether any node has a consumer of the topic that is not a stream's.
func (tw TopicWorkers) hasConsumer(t *topic.Topic) (found bool) {
	tw.v.store.Scan(ofTopic(consumerPrefix, t.ID), func(key string, value []byte) bool {
		found = parseConsumerEntry(key, value).priority != streamerPriority
		return !found
	})
	return found
}

// exist reports whether a topic that is not a queue has workers. Before their expiry can be
// stored, it has none.
func (tw TopicWorkers) exist(t *topic.Topic) (bool, error) {
	if t.IsDeclared() || t.IsDeletedQueue() || !tw.v.store.AllHaveRevision(revision.TopicWorkers) {
		return false, nil
	}
	w, wereThere, err := tw.stateOf(t)
	return wereThere && w.idleSince != workersEnded, err
}

// Expire ends the workers that have had no consumer and taken no message for a lifetime. A
// negative lifetime means forever. Call it before each retention sweep.
func (tw TopicWorkers) Expire(ctx context.Context, lifetime time.Duration) error {
	topics, failed := tw.v.topics.All()
	for _, t := range topics {
		if has, _ := tw.exist(t); has { // the retention sweep reports the error
			failed = cmp.Or(failed, tw.store(ctx, t, lifetime))
		}
	}
	return failed
}

// store stores the current state, as ended if the workers have been idle for their lifetime.
func (tw TopicWorkers) store(ctx context.Context, t *topic.Topic, lifetime time.Duration) error {
	key := ofTopic(workersPrefix, t.ID)
	before, _ := tw.v.store.Get(key)
	noConsumer, _ := tw.v.noArrivals(t.ID)
	w, wereThere, err := tw.stateOf(t)
	if lifetime >= 0 && tw.v.now().UnixMilli()-w.idleSince > lifetime.Milliseconds() {
		w.idleSince = workersEnded
	}
	if !wereThere || bytes.Equal(before, w.encode()) {
		return err
	}
	_, err = tw.v.store.Commit(ctx, logstore.Txn{
		If: []logstore.Condition{t.Exists(), noConsumer, logstore.KeyUnchanged(key, before)},
		Do: []logstore.Op{logstore.Put(key, w.encode())}, FreesSpace: true,
	})
	if errors.Is(err, logstore.ErrConflict) {
		return nil // the workers are back, or the topic is gone
	}
	return err
}

// firstNeeded returns, for each partition of a topic that is not a queue, the first offset that
// its workers or the group of a cutover have not handled. It returns nil if the topic has neither.
func (tw TopicWorkers) firstNeeded(ctx context.Context, t *topic.Topic) (first []int64, _ error) {
	lower := func(part int, offset int64) {
		if first == nil {
			first = slices.Repeat([]int64{maxOffset}, len(t.Shards))
		}
		first[part] = min(first[part], max(offset, 0))
	}
	for _, group := range cutover.GroupsOf(tw.v.store, t.ID) {
		committed, _, err := tw.v.moves.groups.Committed(group, t)
		if err != nil {
			return nil, err
		}
		for part, offset := range committed {
			lower(part, offset)
		}
	}
	if has, err := tw.exist(t); !has {
		return first, err
	}
	backlogs, err := tw.v.unsettled(ctx, t)
	for part, b := range backlogs[t.ID] {
		lower(part, b.cursor)
		if len(b.below) > 0 {
			lower(part, b.below[0].From)
		}
	}
	return first, err
}

// isRead implements topic.Catalog.IsRead.
func (tw TopicWorkers) isRead(t *topic.Topic) bool {
	if tw.v.topics.WasFetchedLately(t) || tw.v.consumersOf(t).some() || tw.v.CheckDeletion(t) != nil {
		return true
	}
	if has, err := tw.exist(t); has || err != nil || !tw.v.store.AllHaveRevision(revision.DeletedQueues) {
		return true
	}
	has, err := tw.v.attached.hasReaders(t)
	return has || err != nil
}
