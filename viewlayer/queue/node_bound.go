package queue

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A queue that is exclusive, or not durable, goes with the node on which it was declared, as with
// RabbitMQ. Which one that is, and which epoch of it, stands under a key that appears and
// disappears with the queue. node_redeclared.go adds further nodes.

// origin is a node in one of its epochs.
type origin struct {
	node  string
	epoch uint64
}

// value is what an origin is in the log: version u8 (1), epoch u64, node.
func (o origin) value() []byte { return append(number(o.epoch), o.node...) }

func parseOrigin(raw []byte) (o origin, err error) {
	if len(raw) < 9 || raw[0] != numberVersion {
		return o, fmt.Errorf("the value %x is not a node's epoch of version %d", raw, numberVersion)
	}
	return origin{string(raw[9:]), binary.BigEndian.Uint64(raw[1:])}, nil
}

func isBound(t *topic.Topic) bool { return !t.OutlivesRestart() }

// Creating implements topic.Dependent: a queue that goes with this node says so.
func (v *View) Creating(t *topic.Topic) []logstore.Op {
	ops := append(v.letters.creatingParked(t), creatingFeed(t)...)
	if t.Undelivered {
		ops = append(ops, logstore.Put(ofTopic(undeliveredPrefix, t.ID), nil))
	}
	if isBound(t) {
		ops = append(ops, logstore.Put(ofTopic(boundPrefix, t.ID), origin{v.node, v.epoch}.value()))
	}
	return ops
}

// removedAtOnce bounds the consumers that go in the transaction that deletes their queue. Others go
// when they are told.
const removedAtOnce = 10_000

// Deleting implements topic.Dependent: the cursors go with the topic, and what says who consumes
// from it. Its index records go after it, as far as this node knows them.
func (v *View) Deleting(t *topic.Topic) []logstore.Op {
	ops := make([]logstore.Op, 0, 2*len(t.Shards)+3)
	for i := range t.Shards {
		ops = append(ops, logstore.Remove(newCursor(t.ID, i).key), logstore.Remove(doubtKey(t.ID, i)))
	}
	ops = append(ops, logstore.Remove(ofTopic(exclusivePrefix, t.ID)), logstore.Remove(ofTopic(latestPrefix, t.ID)))
	ops = append(ops, logstore.Remove(ofTopic(rotationPrefix, t.ID)), logstore.Remove(polledKey(t.ID)))
	ops = append(ops, logstore.Remove(ofTopic(ticketPrefix, t.ID)), logstore.Remove(ofTopic(pausePrefix, t.ID)))
	// Another node may be opening a queue's desk. A topic may have one from its time as a queue.
	if len(t.Shards) > 0 && (v.clustered && t.IsQueue() || v.store.HasHadDesk(t.Shards[0])) {
		ops = append(ops, logstore.DropDesk(t.Shards[0])...)
	}
	if t.MayHoldSettled() {
		ops = append(ops, logstore.Remove(ofTopic(replayPrefix, t.ID)))
	}
	ops = append(ops, v.keeping.sparing(t)...)
	if t.Undelivered {
		ops = append(ops, logstore.Remove(ofTopic(undeliveredPrefix, t.ID)))
	}
	if hasRules(t) {
		ops = append(ops, logstore.Remove(ofTopic(usePrefix, t.ID)), logstore.Remove(redrivenKey(t.ID)))
		ops = append(ops, v.letters.deletingParked(t)...)
	}
	if !t.Durable || t.Owner != "" { // a queue that has come to outlive a restart still has the key
		ops = append(ops, logstore.Remove(ofTopic(boundPrefix, t.ID)))
	}
	if t.Owner == "" {
		ops = append(ops, logstore.Remove(ofTopic(managedPrefix, t.ID)))
	}
	if mayBeRedeclared(t) {
		ops = append(ops, logstore.Remove(ofTopic(redeclaredPrefix, t.ID)))
	}
	n := 0
	for _, prefix := range []string{consumerPrefix, recallPrefix} { // a dead node answers no recall
		v.store.Scan(ofTopic(prefix, t.ID), func(key string, _ []byte) bool {
			ops = append(ops, logstore.Remove(key))
			n++
			return n < removedAtOnce
		})
	}
	return ops
}

// deletedAtOnce is how many deletions of queues share a sync of the log.
const deletedAtOnce = 256

// deleteTopics deletes many queues, and returns the error of each.
func (v *View) deleteTopics(ctx context.Context, ts []*topic.Topic) []error {
	errs := make([]error, len(ts))
	logstore.InParallel(v.spawn, deletedAtOnce, len(ts), func(i int) { errs[i] = v.deleteTopic(ctx, ts[i]) })
	return errs
}
