package amqp

import (
	"context"
	"sync"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// settlement is a way in which a client settles a message.
type settlement uint8

const (
	acknowledged settlement = iota
	rejected                // for good
	nacked                  // back to the queue, by basic.nack
	refused                 // back to the queue, by basic.reject
	recovered               // back to the queue, by basic.recover
)

// settler hands the clients' acknowledgements, rejections and requeues to the queues. Those that
// arrive while it is busy keep their order, and share one transaction for each channel and each run
// of one kind. The credit of an acknowledged message is free when the settler takes it up, so that
// many acknowledgements make the queue look once. A node of a cluster treats acknowledgements apart
// (gatheredacks.go), and makes longer runs (batchFor).
type settler struct {
	c *connection

	mu        sync.Mutex
	work      sync.Cond // the goroutine waits here
	idle      sync.Cond // the reader waits here
	waiting   []batch   // in the order in which they came
	gathered  gatheredAcks
	pending   int // messages that wait, are gathered or are being committed
	goingBack int // those of them that are requeued
	flushing  int // calls of flush
	running   bool
	stopping  bool
	err       error
	done      chan struct{}

	woken []*consumer // scratch of add
}

// batch is messages of one channel that end in the same way.
type batch struct {
	ch      *channel
	holder  *queue.Holder
	how     settlement
	entries []entry
}

// goesBack reports whether the messages are available again.
func (s settlement) goesBack() bool { return s >= nacked }

// free gives the credit of the messages back. The slice is scratch.
func (b *batch) free(woken []*consumer) []*consumer {
	woken = b.ch.ledger.free(b.entries, woken[:0])
	wake(woken)
	return woken
}

// settlePendingMax bounds the messages that wait to be settled on a connection; beyond it the
// reader waits.
const settlePendingMax = 64 << 10

// entriesKept bounds the memory for one batch that is kept for the next.
const entriesKept = 4096

func (s *settler) init(c *connection) {
	s.c = c
	s.work.L, s.idle.L = &s.mu, &s.mu
	s.done = make(chan struct{})
}

// add takes entries of a channel's ledger, and copies them. Only the reader adds acknowledgements.
func (s *settler) add(ch *channel, how settlement, es []entry) {
	if len(es) == 0 {
		return
	}
	s.mu.Lock()
	for s.err == nil && s.pending >= settlePendingMax {
		s.idle.Wait()
	}
	s.pending += len(es)
	if !s.running {
		s.running = true
		go s.run()
	}
	gathers := how == acknowledged && s.mayGather()
	if gathers {
		s.gather(ch, es)
	} else {
		s.enqueue(ch, how, es)
	}
	if !gathers || s.areAcksDue() {
		s.work.Signal()
	}
	s.mu.Unlock()
	if gathers {
		s.woken = (&batch{ch: ch, entries: es}).free(s.woken)
		clear(s.woken)
	}
}

// enqueue adds entries to those that wait, and copies them. The lock is held.
func (s *settler) enqueue(ch *channel, how settlement, es []entry) {
	b := s.batchFor(ch, how)
	b.entries = append(b.entries, es...)
	if how.goesBack() {
		s.goingBack += len(es)
	}
}

// batchesPassed bounds the search for a waiting batch.
const batchesPassed = 256

// batchFor returns the waiting batch that a settlement joins, which may be a new one. In a cluster
// each batch takes a round trip, so a settlement passes those of other channels, and its own
// channel's acknowledgements. The lock is held.
func (s *settler) batchFor(ch *channel, how settlement) *batch {
	n := len(s.waiting)
	for i := n - 1; i >= max(n-batchesPassed, 0); i-- {
		b := &s.waiting[i]
		if b.ch == ch && b.how == how {
			return b
		}
		if b.ch == ch && b.how != acknowledged || !s.c.s.o.Store.IsFollowing() {
			break
		}
	}
	var spare []entry // of an earlier batch in this place
	if n < cap(s.waiting) {
		spare = s.waiting[:n+1][n].entries
	}
	s.waiting = append(s.waiting, batch{ch: ch, holder: ch.holder, how: how, entries: spare})
	return &s.waiting[n]
}

// run is the goroutine.
func (s *settler) run() {
	defer close(s.done)
	var (
		taken  []batch
		leases []queue.Lease
		woken  []*consumer
	)
	s.mu.Lock()
	for {
		if s.err == nil && s.areAcksDue() {
			s.settleGathered()
			if len(s.waiting) == 0 {
				continue
			}
		}
		if len(s.waiting) == 0 || s.err != nil {
			if s.err != nil {
				s.pending = 0
			}
			s.idle.Broadcast()
			if s.stopping || s.err != nil {
				break
			}
			s.work.Wait()
			continue
		}
		taken, s.waiting = s.waiting, taken[:0]
		s.mu.Unlock()
		n, back := 0, 0
		var err error
		for i := range taken {
			b := &taken[i]
			n += len(b.entries)
			if !b.how.goesBack() {
				woken = b.free(woken)
			}
			if err == nil {
				leases = appendLeases(leases[:0], b.entries)
				err = s.settle(b, leases)
			}
			if b.how.goesBack() { // not before they are back, or what waits behind them would be delivered first
				woken, back = b.free(woken), back+len(b.entries)
			}
			clear(b.entries)
			*b = batch{entries: b.entries[:0]}
			if cap(b.entries) > entriesKept {
				b.entries = nil
			}
		}
		clear(woken)
		clear(leases)
		s.mu.Lock()
		s.pending, s.goingBack = s.pending-n, s.goingBack-back
		if err != nil && s.err == nil {
			s.err = err
		}
		s.idle.Broadcast()
	}
	s.mu.Unlock()
	if s.err != nil {
		s.c.Post(func() error { return explain(s.err) })
	}
}

// appendLeases appends the leases of entries. A delivery from a stream has none.
func appendLeases(dst []queue.Lease, es []entry) []queue.Lease {
	for _, e := range es {
		if e.lease != (queue.Lease{}) {
			dst = append(dst, e.lease)
		}
	}
	return dst
}

// settle ends the leases of one batch. It retries while the cluster has no majority, and while the
// disk is full, because ending leases frees space sooner or later.
func (s *settler) settle(b *batch, leases []queue.Lease) error {
	ctx, counts := context.Background(), &s.c.s.counts
	for {
		var err error
		switch b.how {
		case acknowledged:
			err = b.holder.Settle(ctx, leases)
		case rejected:
			err = b.holder.Discard(ctx, leases)
		case nacked:
			err = b.holder.Requeue(ctx, leases, queue.Nacked)
		case refused:
			err = b.holder.Requeue(ctx, leases, queue.Rejected)
		case recovered:
			err = b.holder.Requeue(ctx, leases, queue.Recovered)
		}
		if err == nil {
			n := int64(len(b.entries))
			if len(leases) > 0 {
				counts.settleCommits.Add(1)
			}
			switch b.how {
			case acknowledged:
				counts.acknowledged.Add(n)
			case rejected:
				counts.rejected.Add(n)
			default:
				counts.requeued.Add(n)
			}
			return nil
		}
		if !is[*logstore.DiskFullError](err) && !is[*logstore.UnavailableError](err) || !s.c.Pause(amqpconn.RetryEvery) {
			return err
		}
	}
}

// flush waits until all settlements so far are ordered. Without a majority it does not wait, and
// they are committed later.
func (s *settler) flush() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.flushing++
	defer func() { s.flushing-- }()
	for s.err == nil && s.pending > 0 {
		s.work.Signal()
		if err := s.c.s.o.Store.Available(); err != nil {
			return err
		}
		waitFor(&s.idle, amqpconn.RetryEvery)
	}
	return s.err
}

// finish settles what waits and ends the goroutine. If the connection is cut off, it does not wait
// for room on the disk or for a majority of the cluster: what is not settled goes back to its
// queue.
func (s *settler) finish() {
	s.mu.Lock()
	if !s.running {
		s.mu.Unlock()
		return
	}
	s.stopping = true
	s.mu.Unlock()
	s.work.Signal()
	select {
	case <-s.done:
	case <-s.c.Waits.Done(): // the settler finishes its current work alone
	}
}
