package topic

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
)

// Deleting a queue must not take records or offsets from the clients of Kafka and MQTT. If it may
// have such readers, its topic therefore stays as a deleted queue: an implicit topic that AMQP
// clients do not see, and that their next declaration adopts. Its ack policy is UntilRead, or
// Retain if it was a Kafka topic before it was a queue
// (docs/internals/decisions/0390-deleted-queues.md).

// IsDeletedQueue reports whether the topic remains only for the readers of a deleted queue.
func (t *Topic) IsDeletedQueue() bool { return t.notes.Deleted != 0 }

func (t *Topic) isOrWasQueue() bool { return t.IsQueue() || t.IsDeletedQueue() }

// DeletedAt returns when the queue was deleted, in Unix milliseconds, or 0.
func (t *Topic) DeletedAt() int64 { return t.notes.Deleted }

// Generation counts how often the topic's queue has been deleted. The consumers and claims of an
// earlier generation are void.
func (t *Topic) Generation() uint64 { return t.notes.Generation }

// HasQueueOf reports whether the topic still has the queue that an earlier version of it had.
func (t *Topic) HasQueueOf(earlier *Topic) bool {
	return t.Generation() == earlier.Generation() && !t.IsDeletedQueue()
}

// QueueExists is like Exists, but also fails if the topic has outlived its queue. It may fail after
// another change too.
func (t *Topic) QueueExists() logstore.Condition {
	if !t.IsDeclared() {
		return t.Exists()
	}
	if c := t.Catalog(); c != nil {
		if now, err := c.Current(t); err == nil && now.HasQueueOf(t) {
			return now.Unchanged()
		}
	}
	return t.Unchanged()
}

// FindQueue is Find for AMQP clients, for whom a deleted queue does not exist.
func (c *Catalog) FindQueue(namespace, name string) (*Topic, error) {
	return AsQueue(c.Find(namespace, name))
}

// AsQueue turns a lookup that has found a deleted queue into an *UnknownError.
func AsQueue(t *Topic, err error) (*Topic, error) {
	if err == nil && t.IsDeletedQueue() {
		return nil, &UnknownError{t.Namespace, t.Name}
	}
	return t, err
}

// readerSettings are the settings that a deleted queue keeps, because they decide what its readers
// get, and for how long.
var readerSettings = []string{ConfigRetentionMillis, ConfigRetentionBytes, ConfigMQTT}

// EndGeneration starts the topic's next generation, durably, in one transaction with the caller's
// conditions and operations. A queue or stream becomes a deleted queue; declared has the settings
// from its arguments. Any other topic keeps its settings. The error matches logstore.ErrConflict if
// the topic has changed or a condition does not hold.
func (c *Catalog) EndGeneration(ctx context.Context, t *Topic, declared map[string]string, also logstore.Txn) error {
	if err := c.checkDeletion(t); err != nil {
		return err
	}
	next, unended := *t, int64(0)
	txn := logstore.Txn{If: append([]logstore.Condition{t.Unchanged()}, also.If...), Do: also.Do, FreesSpace: true}
	if t.IsDeclared() {
		next, unended = *c.deletedQueue(t, declared), c.countUnended(ctx, t)
		ending := c.endingCutover(t)
		txn.If, txn.Do = append(txn.If, ending.If...), slices.Concat(txn.Do, ending.Do)
	}
	next.notes.Generation, next.policyChanged = t.Generation()+1, t.MayHaveHoles()
	txn.Do = append(txn.Do, logstore.Put(t.key, next.encode(len(t.Shards))))
	_, err := c.store.Commit(ctx, txn)
	if !errors.Is(err, logstore.ErrConflict) && t.IsDeclared() {
		t.Audit(ctx, "delete", nil, err)
	}
	if err != nil {
		return fmt.Errorf("deleting queue '%s': %w", t.Name, err)
	}
	t.End(EndDeleted, Dropped, unended)
	for _, v := range c.views {
		if _, holdsQueue := v.(settler); holdsQueue {
			v.Deleted(t)
		}
	}
	c.changed(t)
	return nil
}

func (c *Catalog) deletedQueue(t *Topic, declared map[string]string) *Topic {
	config, sources := map[string]string{}, map[string]source{}
	for _, name := range readerSettings {
		if value, isSet := t.Config[name]; isSet {
			config[name] = value
			sources[name] = source{Inherited: value != t.OwnConfig()[name] || value == declared[name] || !t.IsQueue()}
		}
	}
	deleted := Spec{AckPolicy: Retain, Durable: true, Hidden: t.Hidden, Priorities: t.Priorities, Config: config}.Preview()
	deleted.ID, deleted.Created, deleted.Implicit = t.ID, t.Created, ImplicitKafka
	deleted.notes = notes{Sources: sources, Deleted: max(c.now().UnixMilli(), 1)}
	if t.WasKafkaTopic() {
		deleted.notes.Readers = topicMark
	}
	return deleted
}

// IsUnread reports whether the topic is a deleted queue that only waits for the replay window. It
// then gives its name to a topic or queue that cannot adopt it.
func (c *Catalog) IsUnread(t *Topic) bool {
	return t.IsDeletedQueue() && t.AckPolicy == UntilRead && !t.HasKafkaReader() && !c.IsRead(t)
}

// redeclaredPriorities returns the priorities of a queue that adopts a deleted one. The partitions
// hold none of its messages, so each can take any priority. A plain queue uses only the first,
// which keeps it in order.
func (t *Topic) redeclaredPriorities(s *Spec) *Priorities {
	wanted := s.Priorities
	if wanted == nil && (len(t.Shards) == 1 || s.Partitions > 1) {
		return nil
	}
	wanted = cmp.Or(wanted, &Priorities{})
	levels := slices.Repeat([]uint8{wanted.Default}, max(len(t.Shards), len(wanted.Of)))
	next := 1
	for level := range int(wanted.Max) + 1 {
		if uint8(level) != wanted.Default && next < len(levels) {
			levels[next] = uint8(level)
			next++
		}
	}
	return &Priorities{Max: wanted.Max, Default: wanted.Default, Of: levels}
}
