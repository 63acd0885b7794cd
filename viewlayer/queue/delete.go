package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/internal/audit"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// arrivalsMax is how often new records may overtake a deletion with if-empty before it is refused.
// A dealt message is never ready, so a steady flow would otherwise keep it trying for ever.
const arrivalsMax = 3

// Delete deletes a queue and returns how many messages waited in it; a queue that is not there is
// no error. The error matches *InUseError or *NotEmptyError if the queue should be deleted only
// when unused or empty, and is not. Others are a *LockedError, an *InternalError or the store's.
func (v *View) Delete(ctx context.Context, namespace, name, owner string, ifUnused, ifEmpty bool) (_ int64, err error) {
	defer audit.OnError(ctx, "queue.delete", namespace, name, &err)
	for arrivals := 0; ; {
		if ifUnused || ifEmpty { // what other nodes have confirmed counts
			if err := v.awaitLatest(ctx); err != nil {
				return 0, err
			}
		}
		q, err := v.Find(namespace, name, owner)
		if isUnknown(err) {
			return 0, nil
		}
		if err != nil {
			return 0, err
		}
		if arrivals == arrivalsMax {
			return 0, because(&NotEmptyError{q.t.Namespace, q.t.Name}, "messages keep arriving")
		}
		ends := q.ends()
		ready, err := q.delete(ctx, ifUnused, ifEmpty)
		if isDeleted(q.goneOr(err)) && !v.exists(q.t) { // another deletion was quicker
			return 0, nil
		}
		if !errors.Is(err, logstore.ErrConflict) {
			return ready, err
		}
		if ifEmpty && !maps.Equal(ends, q.ends()) {
			arrivals++
		}
	}
}

// DeleteUnused is View.Delete with ifUnused for this very queue, and not for a later one of its
// name.
func (q *Queue) DeleteUnused(ctx context.Context) error {
	for {
		if err := q.v.awaitLatest(ctx); err != nil {
			return err
		}
		if _, err := q.delete(ctx, true, false); err == nil || isDeleted(q.goneOr(err)) {
			return nil
		} else if !errors.Is(err, logstore.ErrConflict) {
			return err
		}
	}
}

// delete returns a conflict if a user or a message has come since it looked.
func (q *Queue) delete(ctx context.Context, ifUnused, ifEmpty bool) (ready int64, err error) {
	q.v.trimBeforeDeletion(ctx, q.t)
	if err := q.settleAutoAcks(ctx); err != nil {
		return 0, err
	}
	var also logstore.Txn
	if ifUnused {
		u, err := q.v.usersOf(q.Topic())
		if err != nil {
			return 0, err
		}
		if u.some() {
			return 0, because(&InUseError{q.t.Namespace, q.t.Name}, u.others())
		}
		also.If = u.noneCame
	}
	if ifEmpty {
		o, err := q.owed(ctx)
		if err != nil {
			return 0, err
		}
		if o.some() {
			return 0, because(&NotEmptyError{q.t.Namespace, q.t.Name}, o.others())
		}
		also.If, also.Do = append(also.If, o.noneCame...), spareKept(q.t)
	} else if ready, err = q.countDoomed(ctx); err != nil {
		return 0, err
	}
	look := q.v.lookAgain(q.Topic(), ifUnused, ifEmpty)
	if err = q.v.deleteTopicWith(ctx, q.t, also); err == nil {
		look(ctx)
	}
	return ready, err
}

// because adds a reason to an error, if there is one.
func because(err error, reason string) error {
	if reason == "" {
		return err
	}
	return fmt.Errorf("%w: %s", err, reason)
}

// deleteTopic deletes a queue's topic, unless that has happened already. The error matches
// logstore.ErrConflict if a condition does not hold.
func (v *View) deleteTopic(ctx context.Context, t *topic.Topic, only ...logstore.Condition) error {
	return v.deleteTopicWith(ctx, t, logstore.Txn{If: only})
}

func (v *View) deleteTopicWith(ctx context.Context, t *topic.Topic, also logstore.Txn) error {
	err := v.topics.DeleteWith(ctx, t, also)
	if errors.As(err, new(*topic.UnknownError)) {
		return nil
	}
	return err
}

// lookAgain returns what is to be called after the deletion of a queue that was found unused or
// empty. Readers and delayed records change no key of the queue, so no condition can stop the
// deletion when they come just before it. The second look makes an incident of that.
func (v *View) lookAgain(t *topic.Topic, wasUnused, wasEmpty bool) func(context.Context) {
	owesReaders := wasUnused && t.AckPolicy != topic.Delete && v.hasRecords(t)
	note := func(late string) {
		v.topics.NoteIncident(topic.IncidentDeletedInUse, t.Namespace, t.Name, 1, func() string { return late })
	}
	return func(ctx context.Context) {
		if owesReaders {
			if found, _ := v.hasReaders(t); found { // the deletion stands, whatever fails here
				note("a Kafka group or an MQTT session")
			}
		}
		if wasEmpty && v.countHeldBack != nil {
			if n, _ := v.countHeldBack(ctx, t); n > 0 {
				note("a record with x-delay")
			}
		}
	}
}

// OwnerGone deletes the exclusive queues of a connection that has ended. Connection names are never
// reused. If a queue cannot be deleted now, OwnerGone returns the error, and the sweep deletes the
// queue later.
func (v *View) OwnerGone(ctx context.Context, owner string) error {
	v.mu.Lock()
	ts := slices.Collect(maps.Values(v.owned[owner]))
	delete(v.owned, owner)
	v.mu.Unlock()
	for _, t := range ts {
		v.trimBeforeDeletion(ctx, t)
	}
	errs := v.deleteTopics(ctx, ts)
	for i, t := range ts {
		if errs[i] != nil {
			v.later(func(ctx context.Context) (bool, error) { return true, v.deleteTopic(ctx, t) })
		}
	}
	return cmp.Or(errs...)
}

// Deleted implements topic.Dependent: consumers and watchers are told.
func (v *View) Deleted(t *topic.Topic) {
	v.deletions.tell(t.ID)
	if q, records := v.dismiss(t); q != nil {
		v.forget(q, records)
	}
}

// dismiss tells the consumers of a queue that was deleted, and lets go of it. It returns the Queue
// if there was one, and the records of what had come back to it.
func (v *View) dismiss(t *topic.Topic) (q *Queue, records []logstore.Range) {
	v.mu.Lock()
	q = v.queues[t.ID]
	delete(v.queues, t.ID)
	delete(v.owned[t.Owner], t.ID)
	if len(v.owned[t.Owner]) == 0 {
		delete(v.owned, t.Owner)
	}
	v.mu.Unlock()
	if q == nil {
		return nil, nil
	}
	if n := v.stalledRejects.of(t.ID); n > 0 {
		v.log.Warnf("queue '%s' in vhost '%s' was deleted with up to %d rejected messages, whose dead letters waited for the disk or the bucket",
			t.Name, t.Namespace, n)
	}
	if done, _ := q.dropWhenFree(context.Background()); !done {
		v.later(q.dropWhenFree)
	}
	q.mu.Lock()
	q.gone = true
	consumers := q.consumers
	q.consumers = nil
	for st := range q.streamers {
		st.wake()
	}
	for i := range q.returned {
		for _, r := range q.returned[i].drop() {
			records = append(records, one(r.rec))
		}
	}
	q.mu.Unlock()
	q.nudge()
	if v.clustered && len(consumers) > 0 {
		v.later(q.unseatAll)
	}
	for _, c := range consumers {
		c.sub.Sink.Cancelled("the queue was deleted")
	}
	return q, records
}

// forget takes the index records of a deleted queue away. They mean nothing any more; a crash
// before that leaves them to the next start.
func (v *View) forget(q *Queue, records []logstore.Range) {
	ctx := context.Background()
	if len(records) > 0 {
		txn := logstore.Txn{Do: []logstore.Op{logstore.Delete(v.index, mergeRanges(records)...)}, Wait: logstore.Relaxed}
		if _, err := v.store.Commit(ctx, txn); err != nil {
			v.log.Warnf("deleting the index records of queue '%s': %v", q.t.Name, err)
		}
	}
	if q.out.Load() == 0 {
		return
	}
	v.mu.Lock()
	holders := slices.Collect(maps.Keys(v.holders))
	v.mu.Unlock()
	for _, h := range holders {
		if err := h.leave(ctx, q); err != nil {
			v.log.Warnf("deleting the claims on queue '%s': %v", q.t.Name, err)
		}
	}
}

// forgetLate has the sweep delete index records that were on their way when the queue was deleted.
func (q *Queue) forgetLate(rs []*returnedRecord) {
	var records []logstore.Range
	for _, r := range rs {
		records = append(records, one(r.rec))
	}
	for some := range slices.Chunk(mergeRanges(records), purgedRanges) {
		q.v.later(func(ctx context.Context) (bool, error) {
			_, err := q.v.store.Commit(ctx, logstore.Txn{Do: []logstore.Op{logstore.Delete(q.v.index, some...)}, Wait: logstore.Relaxed})
			return true, err
		})
	}
}

// leave ends the holder's claims on a queue that was deleted.
func (h *Holder) leave(ctx context.Context, q *Queue) error {
	if err := h.acting.lock(ctx, h.v); err != nil {
		return err
	}
	defer h.acting.unlock()
	var of []*claim
	for _, c := range h.all() {
		if c.q == q {
			of = append(of, c)
		}
	}
	return h.end(ctx, touchAll(of), &settlement{discard: true})
}
