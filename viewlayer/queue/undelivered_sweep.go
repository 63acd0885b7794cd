package queue

import (
	"context"
	"encoding/hex"
	"errors"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// The limits of __undelivered are broker settings that span all vhosts, not queue arguments. A
// sweep enforces them.

const undeliveredSweepEvery = time.Second

// SweepUndelivered removes the undelivered messages that exceed the age or size limit, and those of
// deleted queues. One node of a cluster runs it. It returns the time until the next sweep.
func (v *View) SweepUndelivered(ctx context.Context) (next time.Duration, err error) {
	return v.keeping.sweep(ctx)
}

func (k *keeper) sweep(ctx context.Context) (next time.Duration, err error) {
	queues := k.queues()
	sizes := make([]int64, len(queues))
	for i, t := range queues {
		var failed error
		if sizes[i], failed = k.v.store.Size(ctx, t.Shards[0]); failed != nil && k.v.exists(t) {
			err = errors.Join(err, failed)
		}
	}
	err = errors.Join(err, k.dropFromDeleted(ctx))
	if len(queues) == 0 {
		return undeliveredSweepEvery, err
	}
	most := fairShare(sizes, k.Bytes)
	if k.Bytes > 0 && most != never {
		hasEvicted, failed := k.evictUnroutable(ctx, queues)
		err = errors.Join(err, failed)
		if hasEvicted {
			most = never // the next sweep measures again
		}
	}
	for i, t := range queues {
		if k.Time > 0 {
			before := k.v.now().Add(-k.Time).UnixMilli()
			err = errors.Join(err, k.trim(ctx, t, logstore.Retention{Before: before}, topic.EndExpired, topic.Dropped))
		}
		if sizes[i] > most && k.Bytes > 0 {
			if k.mayWarn(&k.sizeWarning) {
				k.v.log.Warnf("queue '%s' in vhost '%s' has more than %d bytes, and loses its oldest messages", t.Name, t.Namespace, most)
			}
			err = errors.Join(err, k.trim(ctx, t, logstore.Retention{MaxBytes: max(most, 1)}, topic.EndMaxLength, topic.Lost))
		}
	}
	return undeliveredSweepEvery, err
}

// Undelivered returns the queues __undelivered of all vhosts that have one.
func (v *View) Undelivered() (queues []*topic.Topic) {
	return v.keeping.queues()
}

func (k *keeper) queues() (queues []*topic.Topic) {
	for id := range k.keysByID(undeliveredPrefix) {
		if t, err := k.v.topics.FindID(id); err == nil { // it may just have been deleted
			queues = append(queues, t)
		}
	}
	return queues
}

// keysByID returns the values of the keys that consist of a prefix and a topic's id.
func (k *keeper) keysByID(prefix string) map[topic.ID][]byte {
	values := map[topic.ID][]byte{}
	k.v.store.Scan(prefix, func(key string, value []byte) bool {
		var id topic.ID
		copy(id[:], key[len(prefix):])
		values[id] = value
		return true
	})
	return values
}

// fairShare returns the largest cap on each size that keeps their sum within total, or never if
// they already fit.
func fairShare(sizes []int64, total int64) int64 {
	for i, size := range slices.Sorted(slices.Values(sizes)) {
		if share := total / int64(len(sizes)-i); size > share {
			return share
		}
		total -= size
	}
	return never
}

// trim removes the ready messages that exceed the given retention.
func (k *keeper) trim(ctx context.Context, t *topic.Topic, keep logstore.Retention, why topic.Reason, how topic.EndOutcome) error {
	first, _, err := k.v.store.Bounds(t.Shards[0])
	var cut int64
	if err == nil {
		cut, err = k.v.store.FirstKept(ctx, t.Shards[0], keep)
	}
	if err == nil && cut > first {
		_, err = k.remove(ctx, t, redrive{below: cut, chosen: func(*item) bool { return true }, why: why, how: how})
	}
	if !k.v.exists(t) {
		return nil
	}
	return err
}

// remove removes the ready messages of __undelivered that r chooses.
func (k *keeper) remove(ctx context.Context, t *topic.Topic, r redrive) (done Redriven, err error) {
	q, err := k.v.queue(t)
	if err == nil {
		r.drops, r.Limit = true, never
		done, err = r.run(ctx, q, "drop")
	}
	if isDeleted(err) {
		err = nil
	}
	return done, err
}

// dropFromDeleted removes the undelivered messages whose source topic was deleted.
func (k *keeper) dropFromDeleted(ctx context.Context) (err error) {
	byVhost := map[string]map[topic.ID][]byte{}
	for id, value := range k.keysByID(keptFromPrefix) {
		if _, unknown := k.v.topics.FindID(id); errtype.Is[*topic.UnknownIDError](unknown) {
			namespace := string(value[min(8, len(value)):])
			if byVhost[namespace] == nil {
				byVhost[namespace] = map[topic.ID][]byte{}
			}
			byVhost[namespace][id] = value
		}
	}
	for namespace, origins := range byVhost {
		_, failed := k.drop(ctx, namespace, origins, topic.EndDeleted)
		err = errors.Join(err, failed)
	}
	return err
}

// spareKept returns the operation that removes a queue's keptFromPrefix key, so that its
// undelivered messages survive its deletion.
func spareKept(t *topic.Topic) []logstore.Op {
	return []logstore.Op{logstore.Remove(ofTopic(keptFromPrefix, t.ID))}
}

// sparing calls spareKept if the queue can be deleted automatically, because no user then asked to
// discard its undelivered messages.
func (k *keeper) sparing(t *topic.Topic) []logstore.Op {
	if r, _ := rulesOf(t, k.v.requeue); !hasRules(t) || t.OutlivesRestart() && !t.AutoDelete && r.expires == 0 {
		return nil // a queue without rules has had nothing to keep
	}
	return spareKept(t)
}

// count returns how many messages keeper.purge would remove.
func (k *keeper) count(ctx context.Context, t *topic.Topic) (n int64, err error) {
	_, has := k.v.store.Get(ofTopic(keptFromPrefix, t.ID))
	kept, err := k.v.topics.Find(t.Namespace, topic.UndeliveredName)
	if !has || isUnknown(err) {
		return 0, nil
	} else if err != nil || !kept.Undelivered {
		return 0, err
	}
	id := hex.EncodeToString(t.ID[:])
	// Count with a removal that selects nothing. Unlike Peek, it releases the lock between steps.
	_, err = k.remove(ctx, kept, redrive{chosen: func(it *item) bool {
		if message.UndeliveredOf(it.rec).FromID == id {
			n++
		}
		return false
	}})
	return n, err
}

// purge removes the undelivered messages that came from a queue, and returns their number.
func (k *keeper) purge(ctx context.Context, t *topic.Topic) (int64, error) {
	value, has := k.v.store.Get(ofTopic(keptFromPrefix, t.ID))
	if !has {
		return 0, nil
	}
	return k.drop(ctx, t.Namespace, map[topic.ID][]byte{t.ID: value}, topic.EndPurged)
}

// drop removes the messages from some topics of a vhost, and then the topics' keys if those
// still have the given values.
func (k *keeper) drop(ctx context.Context, namespace string, origins map[topic.ID][]byte, why topic.Reason) (int64, error) {
	var done Redriven
	ids := map[string]bool{}
	for id := range origins {
		ids[hex.EncodeToString(id[:])] = true
	}
	t, err := k.v.topics.Find(namespace, topic.UndeliveredName)
	if err == nil && t.Undelivered {
		chosen := func(it *item) bool { return ids[message.UndeliveredOf(it.rec).FromID] }
		done, err = k.remove(ctx, t, redrive{chosen: chosen, why: why, how: topic.Dropped})
		if done.Moved > 0 {
			k.v.log.Warnf("%d messages of '%s' in vhost '%s' are dropped, because their queue was %s", done.Moved, t.Name, namespace, why)
		}
		if live, _ := k.v.store.Live(t.Shards[0]); err == nil && why == topic.EndPurged && live > done.OtherOrigin {
			return done.Moved, nil // some are unacknowledged, so keep the key for a later purge
		}
	}
	if err != nil && !isUnknown(err) {
		return done.Moved, err
	}
	for id, value := range origins {
		key := ofTopic(keptFromPrefix, id)
		txn := logstore.Txn{If: []logstore.Condition{logstore.KeyIs(key, value)}, Do: []logstore.Op{logstore.Remove(key)}, Wait: logstore.Relaxed}
		if _, err := k.v.store.Commit(ctx, txn); err != nil && !errors.Is(err, logstore.ErrConflict) {
			return done.Moved, err
		}
	}
	return done.Moved, nil
}
