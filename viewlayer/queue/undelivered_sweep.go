package queue

import (
	"context"
	"encoding/hex"
	"errors"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// The bounds of __undelivered are settings of the broker and span all vhosts, so they are no
// arguments of the queue. A sweep applies them.

const undeliveredSweepEvery = time.Second

// SweepUndelivered removes the undelivered messages that are too old or too many, and those of
// deleted queues. One node of a cluster runs it. It returns when it is due again.
func (v *View) SweepUndelivered(ctx context.Context) (next time.Duration, err error) {
	queues := v.Undelivered()
	sizes := make([]int64, len(queues))
	for i, t := range queues {
		var failed error
		if sizes[i], failed = v.store.Size(ctx, t.Shards[0]); failed != nil && v.exists(t) {
			err = errors.Join(err, failed)
		}
	}
	err = errors.Join(err, v.dropKeptOfDeleted(ctx))
	if len(queues) == 0 {
		return undeliveredSweepEvery, err
	}
	most := fairShare(sizes, v.keeping.Bytes)
	for i, t := range queues {
		if v.keeping.Time > 0 {
			before := v.now().Add(-v.keeping.Time).UnixMilli()
			err = errors.Join(err, v.trimUndelivered(ctx, t, logstore.Retention{Before: before}, topic.EndExpired, topic.Dropped))
		}
		if sizes[i] > most && v.keeping.Bytes > 0 {
			if v.mayWarn(&v.keeping.quietOfBound) {
				v.log.Warnf("queue '%s' in vhost '%s' has more than %d bytes, and loses its oldest messages", t.Name, t.Namespace, most)
			}
			err = errors.Join(err, v.trimUndelivered(ctx, t, logstore.Retention{MaxBytes: max(most, 1)}, topic.EndMaxLength, topic.Lost))
		}
	}
	return undeliveredSweepEvery, err
}

// Undelivered returns the queues __undelivered of all vhosts that have one.
func (v *View) Undelivered() (queues []*topic.Topic) {
	for id := range v.keysByID(undeliveredPrefix) {
		if t, err := v.topics.FindID(id); err == nil { // it may just have been deleted
			queues = append(queues, t)
		}
	}
	return queues
}

// keysByID returns the values of the keys that consist of a prefix and a topic's id.
func (v *View) keysByID(prefix string) map[topic.ID][]byte {
	values := map[topic.ID][]byte{}
	v.store.Scan(prefix, func(key string, value []byte) bool {
		var id topic.ID
		copy(id[:], key[len(prefix):])
		values[id] = value
		return true
	})
	return values
}

// fairShare returns the greatest size to which the larger ones must be cut, so that all together
// are within a total.
func fairShare(sizes []int64, total int64) int64 {
	for i, size := range slices.Sorted(slices.Values(sizes)) {
		if share := total / int64(len(sizes)-i); size > share {
			return share
		}
		total -= size
	}
	return never
}

// trimUndelivered removes the ready messages that a retention would not keep.
func (v *View) trimUndelivered(ctx context.Context, t *topic.Topic, keep logstore.Retention, why topic.Reason, how topic.EndOutcome) error {
	first, _, err := v.store.Bounds(t.Shards[0])
	var cut int64
	if err == nil {
		cut, err = v.store.FirstKept(ctx, t.Shards[0], keep)
	}
	if err == nil && cut > first {
		_, err = v.removeKept(ctx, t, redrive{below: cut, chosen: func(*item) bool { return true }, why: why, how: how})
	}
	if !v.exists(t) {
		return nil
	}
	return err
}

// removeKept removes the ready messages of __undelivered that r chooses.
func (v *View) removeKept(ctx context.Context, t *topic.Topic, r redrive) (done Redriven, err error) {
	q, err := v.queue(t)
	if err == nil {
		r.drops, r.Limit = true, never
		done, err = r.run(ctx, q, "drop")
	}
	if isDeleted(err) {
		err = nil
	}
	return done, err
}

// dropKeptOfDeleted removes what was kept from the topics that have been deleted since.
func (v *View) dropKeptOfDeleted(ctx context.Context) (err error) {
	byVhost := map[string]map[topic.ID][]byte{}
	for id, value := range v.keysByID(keptFromPrefix) {
		if _, unknown := v.topics.FindID(id); errors.As(unknown, new(*topic.UnknownIDError)) {
			namespace := string(value[min(8, len(value)):])
			if byVhost[namespace] == nil {
				byVhost[namespace] = map[topic.ID][]byte{}
			}
			byVhost[namespace][id] = value
		}
	}
	for namespace, origins := range byVhost {
		_, failed := v.dropKept(ctx, namespace, origins, topic.EndDeleted)
		err = errors.Join(err, failed)
	}
	return err
}

// spareKept removes a queue's key along with the queue, so that the sweep leaves its kept messages.
func spareKept(t *topic.Topic) []logstore.Op {
	return []logstore.Op{logstore.Remove(ofTopic(keptFromPrefix, t.ID))}
}

// sparingKept is spareKept for a queue that can go by itself. Nobody has asked to lose its
// messages.
func (v *View) sparingKept(t *topic.Topic) []logstore.Op {
	if r, _ := rulesOf(t, v.requeue); !hasRules(t) || t.OutlivesRestart() && !t.AutoDelete && r.expires == 0 {
		return nil // a queue without rules has had nothing to keep
	}
	return spareKept(t)
}

// countKept returns how many messages purgeKept would remove.
func (v *View) countKept(ctx context.Context, t *topic.Topic) (n int64, err error) {
	_, has := v.store.Get(ofTopic(keptFromPrefix, t.ID))
	kept, err := v.topics.Find(t.Namespace, topic.UndeliveredName)
	if !has || isUnknown(err) {
		return 0, nil
	} else if err != nil || !kept.Undelivered {
		return 0, err
	}
	id := hex.EncodeToString(t.ID[:])
	// Unlike Peek, a removal that chooses nothing lets consumers take between its steps.
	_, err = v.removeKept(ctx, kept, redrive{chosen: func(it *item) bool {
		if message.UndeliveredOf(it.rec).FromID == id {
			n++
		}
		return false
	}})
	return n, err
}

// purgeKept removes what was kept from a queue, and returns the number of messages.
func (v *View) purgeKept(ctx context.Context, t *topic.Topic) (int64, error) {
	value, has := v.store.Get(ofTopic(keptFromPrefix, t.ID))
	if !has {
		return 0, nil
	}
	return v.dropKept(ctx, t.Namespace, map[topic.ID][]byte{t.ID: value}, topic.EndPurged)
}

// dropKept removes the messages from some topics of a vhost, and then the topics' keys if those
// still have the given values.
func (v *View) dropKept(ctx context.Context, namespace string, origins map[topic.ID][]byte, why topic.Reason) (int64, error) {
	var done Redriven
	ids := map[string]bool{}
	for id := range origins {
		ids[hex.EncodeToString(id[:])] = true
	}
	t, err := v.topics.Find(namespace, topic.UndeliveredName)
	if err == nil && t.Undelivered {
		chosen := func(it *item) bool { return ids[message.UndeliveredOf(it.rec).FromID] }
		done, err = v.removeKept(ctx, t, redrive{chosen: chosen, why: why, how: topic.Dropped})
		if done.Moved > 0 {
			v.log.Warnf("%d messages of '%s' in vhost '%s' are dropped, because their queue was %s", done.Moved, t.Name, namespace, why)
		}
		if live, _ := v.store.Live(t.Shards[0]); err == nil && why == topic.EndPurged && live > done.OtherOrigin {
			return done.Moved, nil // a consumer holds some, which a later purge may find ready
		}
	}
	if err != nil && !isUnknown(err) {
		return done.Moved, err
	}
	for id, value := range origins {
		key := ofTopic(keptFromPrefix, id)
		txn := logstore.Txn{If: []logstore.Condition{logstore.KeyIs(key, value)}, Do: []logstore.Op{logstore.Remove(key)}, Wait: logstore.Relaxed}
		if _, err := v.store.Commit(ctx, txn); err != nil && !errors.Is(err, logstore.ErrConflict) {
			return done.Moved, err
		}
	}
	return done.Moved, nil
}
