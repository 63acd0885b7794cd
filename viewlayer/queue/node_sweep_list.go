package queue

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A sweep visits only the holders and queues that were used since the last one, or that still have
// work for it. Idle ones therefore cost no CPU time. Every fullSweepEvery it visits all of them,
// which finds the consumer timeouts that are getting close.
const fullSweepEvery = time.Minute

type sweeps struct {
	holders sweepList[*Holder]
	queues  sweepList[*Queue]
	lastAll atomic.Int64 // Unix ms of the last full sweep; 0 makes the next sweep a full one
}

// sweepList is a list of objects, each with a flag that says whether it is in the list.
type sweepList[T any] struct {
	mu    sync.Mutex // no other lock is acquired while it is held
	items []T
}

func (l *sweepList[T]) add(item T, isListed *atomic.Bool) {
	if !isListed.Load() && !isListed.Swap(true) {
		l.mu.Lock()
		l.items = append(l.items, item)
		l.mu.Unlock()
	}
}

// take empties the list. The caller clears each object's flag before it visits the object.
func (l *sweepList[T]) take() (items []T) {
	l.mu.Lock()
	defer l.mu.Unlock()
	items, l.items = l.items, nil
	return items
}

func (h *Holder) sweepNext() { h.v.sweeps.holders.add(h, &h.isListed) }

func (q *Queue) sweepNext() { q.v.sweeps.queues.add(q, &q.isListed) }

// listAllIfDue makes the current sweep a full one, if that is due.
func (v *View) listAllIfDue() {
	now := v.now().UnixMilli()
	if last := v.sweeps.lastAll.Load(); last != 0 && now >= last && now-last < fullSweepEvery.Milliseconds() {
		return
	}
	v.sweeps.lastAll.Store(now)
	v.mu.Lock()
	holders, queues := slices.Collect(maps.Keys(v.holders)), slices.Collect(maps.Values(v.queues))
	v.mu.Unlock()
	for _, h := range holders {
		h.sweepNext()
	}
	for _, q := range queues {
		q.sweepNext()
	}
}

// queuesToSweep returns the listed queues that are still loaded.
func (v *View) queuesToSweep() []*Queue {
	queues := v.sweeps.queues.take()
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.DeleteFunc(queues, func(q *Queue) bool {
		q.isListed.Store(false)
		return v.queues[q.t.ID] != q
	})
}
