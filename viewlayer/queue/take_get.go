package queue

import (
	"context"
	"sync"

	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

type getter struct {
	f      func(*Delivery)
	event  topic.Event // the metric that counts the delivery
	took   bool
	memory *budget.Reservation

	mu   sync.Mutex
	gone bool // the caller has stopped waiting, so a late message goes back to the queue
}

func (g *getter) Reserve(int) int  { return 1 }
func (g *getter) Release(int)      {}
func (g *getter) Cancelled(string) {}

func (g *getter) Deliver(ds []Delivery) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.gone {
		return 0
	}
	g.f(&ds[0])
	ds[0].Queue.CountDeliveries(g.event, ds[:1])
	g.took = true
	return 1
}

// Get claims the first ready message for h and passes it to f, using the same cursor and claims as
// consumers. If the queue is empty, ok is false and f is not called. left is the number of
// remaining ready messages.
func (q *Queue) Get(ctx context.Context, h *Holder, noAck bool, f func(*Delivery)) (left int64, ok bool, err error) {
	if q.rules().stream {
		return 0, false, &StreamError{q.t.Namespace, q.t.Name, "basic.get"}
	}
	if err := q.noteUse(ctx); err != nil {
		return 0, false, err
	}
	q.NoteReliance(topic.OnTopic)
	g := &getter{f: f, event: topic.Got}
	if noAck {
		g.event = topic.GotNoAck
	}
	if !q.v.clustered || ctx.Done() == nil {
		left, err = q.get(ctx, h, noAck, g)
		return left, g.took, err
	}
	// The outcome of the take must be known, however long that takes. So the take continues after the
	// caller has stopped waiting.
	var n int64
	var failed error
	done := make(chan struct{})
	q.v.spawn(func() {
		defer close(done)
		n, failed = q.get(context.WithoutCancel(ctx), h, noAck, g)
	})
	select {
	case <-done:
		return n, g.took, failed
	case <-ctx.Done():
		g.mu.Lock()
		g.gone = true
		g.mu.Unlock()
		return 0, false, ctx.Err()
	}
}

func (q *Queue) get(ctx context.Context, h *Holder, noAck bool, g *getter) (left int64, err error) {
	err = q.v.store.AwaitRemote(ctx, func() (err error) {
		left, err = withMemory(ctx, q.v, func(r *budget.Reservation) (int64, error) {
			g.memory = r
			return q.tryGet(ctx, h, noAck, g)
		})
		return err
	})
	return left, err
}

func (q *Queue) tryGet(ctx context.Context, h *Holder, noAck bool, g *getter) (left int64, err error) {
	if q, err = q.lockQuiesced(ctx, beforeGet); err != nil {
		return 0, err
	}
	defer q.taking.unlock()
	n, err := q.takeFor(ctx, h, noAck, g)
	if err == nil && n == 0 && !q.v.clustered {
		// A dead letter counts as ready once it is committed, but is readable only after the fsync.
		if left, err = q.ready(); left > 0 {
			if err = q.v.awaitReadable(ctx); err == nil {
				n, err = q.takeFor(ctx, h, noAck, g)
			}
		}
	}
	if err == nil && n == 0 && q.v.clustered {
		// Before reporting an empty queue, catch up with messages that other nodes have confirmed.
		if err = q.v.follower.catchUpToRead(ctx); err == nil {
			err = q.quiesce(ctx, afterCatchUp) // frees provisional claims without credit for this Get
		}
		if err == nil {
			n, err = q.takeFor(ctx, h, noAck, g)
		}
	}
	if err == nil && n == 0 {
		q.t.Count(topic.GotNothing, 1)
	}
	if err != nil || n == 0 {
		return 0, err
	}
	return q.ready()
}

// takeFor takes a message for a Get, if there is one. The caller holds the taking lock.
func (q *Queue) takeFor(ctx context.Context, h *Holder, noAck bool, g *getter) (int, error) {
	// A consumer with credit has waited longer than the Get, even if its goroutine has not run yet.
	if len(q.localConsumers()) > 0 {
		if _, err := q.takeForConsumers(g.memory); err != nil && !partition.IsRemote(err) {
			return 0, err
		}
		q.nudge()
	}
	some, err := q.hasMessages()
	if err != nil || !some {
		return 0, err
	}
	if err := q.trim(ctx); err != nil {
		return 0, err
	}
	t := &q.taker
	t.grants = t.grants[:0]
	t.grant(h, nil, g, noAck, 1)
	if len(q.parts) > 1 {
		q.turn++ // otherwise a busy partition would starve the others
	}
	return q.takeWithin(ctx, g.memory)
}
