package queue

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Dead-lettering and requeuing at the tail copy a message, which can fail on a full disk. Such
// messages stall: they stay claimed, even after their holder is closed, and the sweep settles them
// once there is space. The holder's other settlements continue, and free that space. Stalled
// settlements are kept only in memory, so a restart requeues their messages.
//
// A message also stalls while it is downloaded from the bucket to be copied. That only delays
// messages of the same queue.

// stalledMax bounds the stalled messages of a holder. Beyond it, a settlement overtakes the stalled
// ones or fails with the store's error.
const stalledMax = 64 << 10

// stalls are the settlements of one holder that wait for disk space. The acting lock guards them.
type stalls struct {
	waiting  []stall
	messages int
	remote   map[*Queue]bool // the queues whose settlements wait for a download
}

type stall struct {
	leases []Lease
	how    settlement
}

// weight returns the stall's size for stalledMax: its messages, plus the memory of its annotations.
func (s *stall) weight() int {
	const leaseBytes = 16
	return len(s.leases) + len(s.how.annotations.Bytes())/leaseBytes
}

// stalledRejects counts the rejected messages that stall on this node, by queue. Their consumers
// assume that they were dead-lettered, so if-empty and auto-delete must not delete them.
// View.countStalled includes the other nodes.
type stalledRejects struct {
	storing commitLock // held while the counts are written to the log

	mu     sync.Mutex
	counts map[topic.ID]int64
}

// add changes the counts by delta for each rejected message of a stall.
func (r *stalledRejects) add(s *stall, delta int64) {
	if !s.how.discard {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.counts == nil {
		r.counts = map[topic.ID]int64{}
	}
	for _, l := range s.leases {
		id := l.c.q.t.ID
		if r.counts[id] += delta; r.counts[id] == 0 {
			delete(r.counts, id)
		}
	}
}

func (r *stalledRejects) of(id topic.ID) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.counts[id]
}

func isDiskFull(err error) bool {
	_, full := errors.AsType[*logstore.DiskFullError](err)
	return full
}

// copies reports whether the settlement appends a copy of the message.
func (how *settlement) copies(h *Holder, q *Queue, m *held) bool {
	_, failed := how.why.counters(m.acquired, m.failed)
	if how.discard || how.requeue && q.rules().isOverLimit(failed) {
		return q.rules().deadLetters.exchange != nil || !how.discard && q.keepsAtLimit()
	}
	return how.requeue && q.requeuesAtTail() && !h.delays(q, how.why, failed)
}

// stall removes the messages that need a copy from the current settlement, and reports whether
// there were any. The caller holds the acting lock.
func (h *Holder) stall(ctx context.Context, claims []*claim, how *settlement, cause error) bool {
	if !h.mayStall(how) {
		return false
	}
	waits := map[*Queue]bool{}
	for _, c := range claims {
		c.touched, c.later = append(c.touched, c.later...), nil
		local := h.v.store.LocalFrom(c.shard)
		isRemote := func(i int32) bool { return c.held[i].offset < local && how.copies(h, c.q, &c.held[i]) }
		waits[c.q] = waits[c.q] || isDiskFull(cause) || slices.ContainsFunc(c.touched, isRemote)
	}
	isFirst := len(h.stalls.waiting) == 0
	if !h.stallCopies(ctx, claims, how, waits) {
		return false
	}
	if isFirst {
		h.stalls.remote = map[*Queue]bool{}
		if isDiskFull(cause) { // the store already logs bucket failures
			h.v.log.Warnf("dead letters or requeued messages of '%s' wait for room on the disk", h.name)
		}
		h.v.later(h.resume)
	}
	for q, isWaiting := range waits {
		if isWaiting && !isDiskFull(cause) {
			h.stalls.remote[q] = true
		}
	}
	return true
}

// stallBehindRemote stalls dead letters that would overtake one of the same queue that awaits a
// download. A requeue does not wait, because other consumers could work on its messages.
func (h *Holder) stallBehindRemote(ctx context.Context, claims []*claim, how *settlement) bool {
	return len(h.stalls.remote) > 0 && how.discard && h.mayStall(how) && h.stallCopies(ctx, claims, how, h.stalls.remote)
}

func (h *Holder) mayStall(how *settlement) bool {
	return !how.resumed && h.stalls.messages < stalledMax
}

// stallCopies stalls the messages of the given queues that need a copy, if there are any.
func (h *Holder) stallCopies(ctx context.Context, claims []*claim, how *settlement, waits map[*Queue]bool) bool {
	s := stall{how: *how}
	s.how.resumed = true
	for _, c := range claims {
		for _, i := range c.touched {
			if m := &c.held[i]; waits[c.q] && !m.stalled && how.copies(h, c.q, m) {
				m.stalled, s.leases = true, append(s.leases, Lease{c, i})
			}
		}
		c.touched = slices.DeleteFunc(c.touched, func(i int32) bool { return c.held[i].stalled })
	}
	if len(s.leases) == 0 {
		return false
	}
	h.stalls.waiting = append(h.stalls.waiting, s)
	h.stalls.messages += s.weight()
	h.v.stalledRejects.add(&s, 1)
	_ = h.v.storeStalls(ctx) // the sweep repeats it, and reports the error
	return true
}

// resume is the sweep's task for the stalled settlements. Each may need its own download, so a
// goroutine takes the task over while one is running, and retries as soon as it ends.
func (h *Holder) resume(ctx context.Context) (done bool, err error) {
	var reads partition.RemoteReads
	if done, err = h.retryStalled(ctx, &reads); err != nil || partition.Downloaded(reads.Err) == nil {
		return done, err
	}
	h.v.spawn(func() {
		h.v.awaitRemote(ctx, reads.Err, nil)
		if done, _ := h.resume(ctx); !done { // the sweep repeats it, and reports the error
			h.v.later(h.resume)
		}
	})
	return true, nil
}

// retryStalled retries the stalled settlements, in order within each queue.
func (h *Holder) retryStalled(ctx context.Context, reads *partition.RemoteReads) (done bool, err error) {
	if err := errors.Join(ctx.Err(), h.v.store.Available()); err != nil {
		return false, err
	}
	if err := h.acting.lock(ctx, h.v); err != nil {
		return false, err
	}
	defer h.acting.unlock()
	remote := map[*Queue]bool{}
	isBehind := func(l Lease) bool { return remote[l.c.q] }
	var left []stall
	for i, s := range h.stalls.waiting {
		err := logstore.ErrNotYet
		if !slices.ContainsFunc(s.leases, isBehind) {
			err = h.end(ctx, touch(s.leases), &s.how)
		}
		switch {
		case err == nil:
			h.stalls.messages -= s.weight()
			h.v.stalledRejects.add(&s, -1)
		case reads.Skips(err):
			left = append(left, s)
			for _, l := range s.leases {
				remote[l.c.q] = true
			}
		default:
			h.stalls.waiting = append(left, h.stalls.waiting[i:]...)
			if isDiskFull(err) {
				err = nil
			}
			return false, err
		}
	}
	h.stalls.waiting, h.stalls.remote = left, remote
	return len(left) == 0, nil
}
