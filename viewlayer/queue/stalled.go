package queue

import (
	"context"
	"errors"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
)

// A full disk refuses a settlement that copies much data, to dead-letter queues or to the tail. The
// messages that need a copy then stall: they stay claimed, even after their holder is closed, and
// the sweep settles them once the disk has room. The holder's other settlements go on and make that
// room. Only memory knows of a stalled settlement, so a restart requeues its messages.
// A message that must be copied stalls in the same way while it is cold.

// stalledMax bounds the stalled messages of a holder. Beyond it, callers get the store's error.
const stalledMax = 64 << 10

// stalls are the settlements of one holder that wait for room. The acting lock guards them.
type stalls struct {
	waiting  []stall
	messages int
}

type stall struct {
	leases []Lease
	how    settlement
}

// weight is what the stall counts towards stalledMax. Annotations count by their memory.
func (s *stall) weight() int {
	const leaseBytes = 16
	return len(s.leases) + len(s.how.annotations.Bytes())/leaseBytes
}

func isDiskFull(err error) bool {
	_, full := errors.AsType[*logstore.DiskFullError](err)
	return full
}

// copies reports whether the settlement appends a copy of the message.
func (how *settlement) copies(q *Queue, m *held) bool {
	_, failed := how.why.counters(m.acquired, m.failed)
	if how.discard || how.requeue && q.rules().isOverLimit(failed) {
		return q.rules().letters.exchange != nil || !how.discard && q.keepsAtLimit()
	}
	return how.requeue && q.requeuesAtTail() && !q.rules().retry.delays(how.why)
}

// stall takes the messages that need a copy out of the current settlement, and reports whether
// there were any. The acting lock is held.
func (h *Holder) stall(claims []*claim, how *settlement, cause error) bool {
	if how.resumed || h.stalls.messages >= stalledMax {
		return false
	}
	s := stall{how: *how}
	s.how.resumed = true
	for _, c := range claims {
		c.touched, c.later = append(c.touched, c.later...), nil
		for _, i := range c.touched {
			if m := &c.held[i]; !m.stalled && how.copies(c.q, m) {
				m.stalled, s.leases = true, append(s.leases, Lease{c, i})
			}
		}
		c.touched = slices.DeleteFunc(c.touched, func(i int32) bool { return c.held[i].stalled })
	}
	if len(s.leases) == 0 {
		return false
	}
	if len(h.stalls.waiting) == 0 {
		if isDiskFull(cause) { // the store logs a failing bucket
			h.v.log.Warnf("dead letters or requeued messages of '%s' wait for room on the disk", h.name)
		}
		h.v.later(h.resume)
	}
	h.stalls.waiting = append(h.stalls.waiting, s)
	h.stalls.messages += s.weight()
	return true
}

// resume repeats the stalled settlements in their order. It is a chore of the sweep.
func (h *Holder) resume(ctx context.Context) (done bool, err error) {
	if err := h.acting.take(ctx, h.v); err != nil {
		return false, err
	}
	defer h.acting.pass()
	for _, s := range h.stalls.waiting {
		if err := h.end(ctx, touch(s.leases), &s.how); isDiskFull(err) || partition.IsCold(err) {
			return false, nil
		} else if err != nil {
			return false, err
		}
		h.stalls = stalls{h.stalls.waiting[1:], h.stalls.messages - s.weight()}
	}
	h.stalls = stalls{}
	return true, nil
}
