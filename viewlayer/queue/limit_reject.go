package queue

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// fill tracks a queue's length against its limit during one transaction.
type fill struct {
	*localState
	most          length // the limit when the transaction began
	stored, added length
	credit        int64 // how many messages the queue's consumers on this node would take at once
	surveyed      bool
}

// fillOf measures a queue. A deleted queue is empty.
func (v *View) fillOf(ctx context.Context, a *localState, p precision) (r *fill, err error) {
	r = &fill{localState: a, most: v.limitOf(a).most}
	if r.most.bytes != never {
		err = v.awaitReadable(ctx)
	}
	if err == nil {
		err = r.measure(v, p)
	}
	if err != nil && !v.exists(a.t) {
		return &fill{localState: a, most: r.most, surveyed: true}, nil
	}
	return r, err
}

// measure sets r.stored. To keep publishers from waiting for the bucket, it counts offloaded
// transaction markers as messages.
func (r *fill) measure(v *View, p precision) (err error) {
	if r.stored, err = v.measure(r.localState, r.most, p); partition.IsRemote(err) {
		r.stored, err = v.measure(r.localState, r.most, atMost)
	}
	return err
}

// fits reports whether one more message stays within the limit. It subtracts the messages that
// consumers have credit for, assuming that they have the average size.
func (r *fill) fits(size int) bool {
	l := r.stored.plus(r.added).plus(length{1, int64(size)})
	if gone := min(r.credit, l.messages-1); gone > 0 {
		l = l.minus(length{gone, (l.bytes - int64(size)) / (l.messages - 1) * gone})
	}
	return !l.exceeds(r.most)
}

func (r *fill) add(size int) { r.added = r.added.plus(length{1, int64(size)}) }

// admission implements publish.Admission.
type admission struct {
	v       *View
	queues  []*topic.Topic
	fills   map[topic.ID]*fill // of the queues whose admitting lock it holds
	refused deaths
	// missed and unrouted are the messages of a publish.Keeper, see undelivered.go.
	missed   deaths
	unrouted [fates]int64
	splits   bool
}

// Admit implements publish.Gate.
func (v *View) Admit(ctx context.Context, queues []*topic.Topic) (publish.Admission, error) {
	a := &admission{v: v, queues: queues, fills: map[topic.ID]*fill{}}
	refusing := slices.DeleteFunc(slices.Clone(queues), func(t *topic.Topic) bool { return t.Overflow != topic.RejectPublish })
	if len(refusing) > 0 && v.clustered { // include publishes and deliveries on other nodes
		if err := v.catchUp(ctx); err != nil {
			return nil, err
		}
	}
	// Lock the queues in ID order to avoid deadlocks.
	slices.SortFunc(refusing, func(a, b *topic.Topic) int { return bytes.Compare(a.ID[:], b.ID[:]) })
	for _, t := range refusing {
		localState := v.states.of(t)
		err := localState.admitting.lock(ctx, v)
		if err == nil {
			a.fills[t.ID], err = v.fillOf(ctx, localState, atMost)
		}
		if err != nil {
			a.End(ctx)
			return nil, err
		}
	}
	return a, nil
}

func (a *admission) Takes(ctx context.Context, t *topic.Topic, size int) (bool, error) {
	r := a.fills[t.ID]
	if !r.surveyed && !r.fits(size) {
		if err := a.survey(ctx, r); err != nil && a.v.exists(t) {
			return false, err
		}
	}
	if !r.fits(size) {
		return false, nil
	}
	r.add(size)
	return true, nil
}

// survey refines a queue's estimated length before the first rejection. It removes expired
// messages, measures exactly, and reads the consumers' credit.
func (a *admission) survey(ctx context.Context, r *fill) error {
	r.surveyed = true
	q, err := a.v.lockQueue(ctx, r.t)
	if err != nil {
		return err
	}
	defer q.taking.unlock()
	q.expireBeforeCount(ctx)
	r.credit = q.credit()
	return r.measure(a.v, exactly)
}

// creditMax bounds the credit of a consumer without a prefetch.
const creditMax = 1 << 16

// credit returns how many messages this node's consumers would take now. The caller holds the
// taking lock.
func (q *Queue) credit() (sum int64) {
	if q.pause().raw != nil {
		return 0
	}
	consumers, _ := q.mayServe() // the dispatcher reports the error
	for _, c := range consumers {
		if n := c.sub.Sink.Reserve(creditMax); n > 0 {
			defer c.sub.Sink.Release(n) // release only at the end, because consumers of one channel share credit
			sum += int64(n)
		}
	}
	return sum
}

func (a *admission) Refuse(ctx context.Context, t *topic.Topic, rec record.Record, ts int64) {
	q, err := a.v.queue(t)
	if err != nil {
		return // every other use of the queue reports the error
	}
	it := &item{rec: rec, ts: ts}
	if err = a.refused.addRefused(ctx, q, it); errors.Is(err, errTxnFull) {
		a.storeRefused(ctx)
		err = a.refused.addRefused(ctx, q, it)
	}
	if err != nil {
		q.countDeaths(message.MaxLength, fateRefused, 1)
	}
}

// storeRefused commits the dead letters of refused messages. They need not be part of the
// publisher's transaction, because the publisher is told that the messages were not stored.
func (a *admission) storeRefused(ctx context.Context) {
	if p := a.refused.writer; p != nil && p.deadLetters.Len() > 0 {
		txn := logstore.Txn{Do: p.appendOrigins(nil), Wait: logstore.Relaxed}
		if err := p.deadLetters.Commit(ctx, a.v.store, txn); err != nil {
			a.v.log.Errorf("%d refused messages could not be dead-lettered: %v", p.deadLetters.Len(), err)
			for i := range a.refused.runs {
				a.refused.runs[i].fate = fateRefused
			}
			p.refusals.deaths = nil
		}
	}
	a.refused.committed()
}

func (a *admission) End(ctx context.Context) {
	for _, r := range a.fills {
		r.admitting.unlock()
	}
	a.storeRefused(ctx)
	a.v.trimSoon(a.queues...)
}
