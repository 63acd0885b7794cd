package queue

import (
	"bytes"
	"context"
	"errors"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A queue with x-expires is deleted when it has been unused for that long. Every use changes a key:
// a new consumer changes the queue's latest consumer, a declaration or a Get its use key. The
// Expirer measures how long both keys stay unchanged, and makes that a condition of the deletion.

// noteUse records a declaration or a Get, if the queue has x-expires. It returns a *GoneError if
// the queue's deletion came first.
func (q *Queue) noteUse(ctx context.Context) error {
	if q.rules().expires == 0 {
		return nil
	}
	v := q.v
	_, err := v.store.Commit(ctx, logstore.Txn{
		If:   []logstore.Condition{q.t.Exists()},
		Do:   []logstore.Op{logstore.Put(ofTopic(usePrefix, q.t.ID), v.uniqueValue())},
		Wait: logstore.Relaxed, MakesRoom: true, // a Get must work on a full disk
	})
	if errors.Is(err, logstore.ErrConflict) {
		return &GoneError{q.t.Namespace, q.t.Name}
	}
	return err
}

// lastUse holds the values of the two keys that a use of a queue changes; nil for an absent key.
type lastUse struct{ consumer, other []byte }

func (v *View) lastUseOf(id topic.ID) (u lastUse) {
	u.consumer, _ = v.store.Get(ofTopic(latestPrefix, id))
	u.other, _ = v.store.Get(ofTopic(usePrefix, id))
	return u
}

func (u lastUse) equal(o lastUse) bool {
	return bytes.Equal(u.consumer, o.consumer) && bytes.Equal(u.other, o.other)
}

// expireUnused deletes a queue that has been idle for its x-expires, unless it has readers. Those
// change no key and are dear to find, so they are looked for once a period. The queue goes when two
// looks in a row have found none. Parked dead letters keep it too, because they must arrive.
func (e *Expirer) expireUnused(ctx context.Context, w *watch) error {
	if e.v.countParked(w.t) > 0 {
		w.idleSince = e.v.now()
		return e.expireMessages(ctx, w) // every round may find the queue unused
	}
	u, err := e.v.usersOf(w.t)
	if err != nil {
		return err
	}
	if read := u.others() != "" || u.workers; read || w.wasRead { // a new consumer breaks the deletion's conditions
		w.wasRead, w.idleSince = read, e.v.now()
		return nil
	}
	return e.v.deleteExpired(ctx, w.t, w.use)
}

// deleteExpired deletes a queue, unless it was used after u, has changed or is deleted already.
func (v *View) deleteExpired(ctx context.Context, t *topic.Topic, u lastUse) error {
	look := v.lookAgain(t, true, false)
	err := v.topics.Delete(ctx, t, t.Unchanged(),
		logstore.KeyUnchanged(ofTopic(latestPrefix, t.ID), u.consumer),
		logstore.KeyUnchanged(ofTopic(usePrefix, t.ID), u.other))
	if err == nil {
		v.counts.expiredQueues.Add(1)
		look(ctx)
	}
	if _, gone := errors.AsType[*topic.UnknownError](err); gone || errors.Is(err, logstore.ErrConflict) {
		return nil
	}
	return err
}

// removeStrayUses removes the use keys of deleted queues. During a rolling upgrade, a node of a
// release without expiry leaves the key behind when it deletes a queue.
func (v *View) removeStrayUses(ctx context.Context) error {
	var ops []logstore.Op
	v.store.Scan(usePrefix, func(key string, _ []byte) bool {
		_, err := v.topics.FindID(topic.ID([]byte(key[len(usePrefix):])))
		if _, gone := errors.AsType[*topic.UnknownIDError](err); gone {
			ops = append(ops, logstore.Remove(key))
		}
		return len(ops) < removedAtOnce
	})
	if len(ops) == 0 {
		return nil
	}
	_, err := v.store.Commit(ctx, logstore.Txn{Do: ops, Wait: logstore.Relaxed})
	return err
}
