package queue

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A take for a no-ack consumer deletes its messages, but dispatch on append always creates a claim,
// which the node settles after the delivery. A node failure in between would deliver the messages
// twice. So only exclusive queues, which are deleted with their node, assign to no-ack consumers.
// That covers RPC replies.

// noAckHolder is the holder's name in these claims. They do not count as unacknowledged.
const noAckHolder = "no-ack consumers"

// mayAssignWithoutAcks reports whether the log may dispatch to no-ack consumers. Their messages are
// settled late, which clients must not notice: it would keep a deduplication ID in use, or block
// the replay of a retained message.
func (q *Queue) mayAssignWithoutAcks() bool {
	r := q.rules()
	return r.topic.Owner != "" && r.dedupWindow == 0 && !r.topic.MayHoldSettled()
}

// autoAckDelay is how long no-ack settlements are batched. Even on slow disks, a client's response
// to a message arrives sooner, and so does not wait for the settlement's fsync.
const autoAckDelay = 400 * time.Millisecond

// autoAcks has the messages that were assigned to no-ack consumers.
type autoAcks struct {
	holder *Holder // separate, because a consumer's holder would requeue them on close

	mu        sync.Mutex // acquired after holder.acting
	delivered []Lease
	isDue     bool // a goroutine is scheduled to settle the messages
}

// add schedules the settlement of a claim's first n messages.
func (u *autoAcks) add(cl *claim, n int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for i := range n {
		u.delivered = append(u.delivered, Lease{cl, int32(i)})
	}
	cl.q.end(topic.EndAcknowledged, topic.Handled, int64(n)) // the queue may not outlast the delay
	if n > 0 && !u.isDue {
		u.isDue = true
		u.holder.v.spawn(u.settleSoon)
	}
}

func (u *autoAcks) count() int64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	return int64(len(u.delivered))
}

// countStored returns how many of a queue's records were delivered, and are not deleted yet.
func (u *autoAcks) countStored(id topic.ID) (n int64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, l := range u.delivered {
		if c := l.c; c.q.t.ID == id {
			live, _ := c.q.v.store.LiveBetween(c.shard, c.held[l.i].offset, c.held[l.i].offset+1)
			n += live
		}
	}
	return n
}

func (u *autoAcks) settleSoon() {
	v := u.holder.v
	<-v.after(autoAckDelay)
	u.mu.Lock()
	u.isDue = false
	u.mu.Unlock()
	if u.settle(context.Background()) != nil {
		v.later(func(ctx context.Context) (bool, error) { return true, u.settle(ctx) })
	}
}

// settle waits until the no-ack deliveries so far are settled.
func (u *autoAcks) settle(ctx context.Context) error {
	h := u.holder
	if err := h.acting.lock(ctx, h.v); err != nil {
		return err
	}
	defer h.acting.unlock()
	u.mu.Lock()
	ls := u.delivered
	u.mu.Unlock()
	if err := h.end(ctx, touch(ls), &settlement{}); err != nil {
		return err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.delivered = append([]Lease(nil), u.delivered[len(ls):]...)
	return nil
}

// settleAutoAcks settles the queue's no-ack deliveries now. Call it before an operation that must
// not count them as unacknowledged, such as a deletion.
func (q *Queue) settleAutoAcks(ctx context.Context) error {
	u := &q.v.autoAcks
	u.mu.Lock()
	has := slices.ContainsFunc(u.delivered, func(l Lease) bool { return l.c.q == q })
	u.mu.Unlock()
	if !has {
		return nil
	}
	return u.settle(ctx)
}
