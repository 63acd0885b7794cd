package queue

import (
	"context"
	"unsafe"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/schedule"
)

const (
	// deliveryCopies is the number of copies of a message that a take holds in memory: as read, and as
	// the sink encodes it.
	deliveryCopies = 2
	// guessedBytes is how much a queue's first read fetches for each message that is wanted.
	guessedBytes = 4 << 10
	// idleSweeps is the number of sweeps without a take after which the read-ahead is dropped.
	idleSweeps = 5
)

// withMemory runs work that locks a queue and calls takeWithin. If memory is short, the work is
// repeated after a wait without the lock, so that counts, purges and cancellations are not blocked.
func withMemory[T any](ctx context.Context, v *View, work func(*budget.Reservation) (T, error)) (result T, err error) {
	err = v.store.Memory().Run(ctx, budget.Outgoing, deliveryCopies, func(r *budget.Reservation) (err error) {
		result, err = work(r)
		return err
	})
	return result, err
}

// takeWithin calls take, and charges its reads to r. The caller holds the taking lock.
func (q *Queue) takeWithin(ctx context.Context, r *budget.Reservation) (int, error) {
	q.taker.idle = 0
	q.taker.charge(r)
	n, err := q.take(ctx)
	q.taker.charge(nil)
	q.countReadAhead()
	return n, err
}

func (t *taker) charge(r *budget.Reservation) {
	t.reader.Memory, t.back.reader.Memory = r, r
}

// pieceFor returns the read size for a take of want messages. It starts small, and doubles with
// each read up to readBytes.
func (t *taker) pieceFor(want int) int {
	return min(max(max(want, 1)*guessedBytes, 2*t.lastPiece), readBytes)
}

// pieceForTrip is like pieceFor for a cluster, where reads grow until one covers a whole take.
func (t *taker) pieceForTrip(want int) int {
	return max(t.pieceFor(want), min(want*guessedBytes/2, 2*t.lastPiece, schedule.PreclaimBytes))
}

// size returns the memory used by the read buffers.
func (t *taker) size() int {
	n := t.reader.Size() + t.back.reader.Size()
	items := cap(t.space) + cap(t.back.items)
	for i := range t.aside {
		n, items = n+t.aside[i].reader.Size(), items+cap(t.aside[i].space)
	}
	return n + items*int(unsafe.Sizeof(item{}))
}

// countReadAhead charges the read-ahead to the memory budget, or drops it if the budget is
// exhausted. The next take then reads it again. The caller holds the taking lock.
func (q *Queue) countReadAhead() {
	size := q.taker.size()
	if q.readAhead == nil && size > budget.Small {
		q.readAhead = q.v.store.Memory().Account(budget.ReadAhead, nil)
	}
	if !q.readAhead.TrySet(size) {
		q.dropReadAhead()
	}
}

func (q *Queue) dropReadAhead() {
	q.taker = taker{grants: q.taker.grants, ends: q.taker.ends}
	q.readAhead.Set(0)
}

// dropWhenFree drops the read-ahead of a deleted queue, unless a take is in progress. The sweep
// retries it.
func (q *Queue) dropWhenFree(context.Context) (done bool, _ error) {
	if done = q.taking.tryLock(); done {
		q.dropReadAhead()
		q.taking.unlock()
	}
	return done, nil
}

// freeIdleReadAhead drops the buffers of a queue from which nothing was taken since the last sweep.
// Records that were read ahead stay a little longer, unless busy queues need the memory. The caller
// holds the taking lock.
func (q *Queue) freeIdleReadAhead() {
	t := &q.taker
	worthKeeping := len(t.ahead) > 0 && t.idle < idleSweeps && !q.v.store.Memory().IsTight(budget.ReadAhead)
	if t.idle > 0 && !worthKeeping {
		*t = taker{}
	}
	t.idle++
	q.countReadAhead()
}

// reusedBufferMax is the largest read or copy buffer that is kept for reuse.
const reusedBufferMax = 8 << 20

// planAndCommit commits one transaction of endSome. It waits for memory if large messages must be
// copied to the tail or to dead-letter queues. The ending is nil if the planning has failed.
func (h *Holder) planAndCommit(ctx context.Context, claims []*claim, how *settlement) (e *ending, res logstore.Result, err error) {
	const copies = 3 // as read, as a new record, and in the log's write buffer
	err = h.v.store.Memory().Run(ctx, budget.Moving, copies, func(r *budget.Reservation) error {
		h.mover.finder.memory, h.deaths.memory = r, r
		planned, err := h.plan(ctx, claims, how)
		if err != nil {
			h.deaths.reset()
		} else {
			e = planned
			if h.v.settlesLazily(claims, how) {
				e.txn.Wait = logstore.Lazy
			}
			res, err = h.w.commit(ctx, h.v, e.txn)
		}
		h.mover.finder.memory, h.deaths.memory = nil, nil
		if h.mover.finder.size() > reusedBufferMax {
			h.mover = mover{}
		}
		return err
	})
	return e, res, err
}
