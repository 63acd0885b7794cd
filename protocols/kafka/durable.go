package kafka

import (
	"context"
	"sync"

	"github.com/polylog-broker/polylog/logstore"
)

// durability responds to requests once the writes that they made or saw are durable. It waits for
// all of a server's requests together. Unlike logstore.Notifier, it runs the answers on its own
// goroutines, so they may take time.
type durability struct {
	store   *logstore.Store
	mu      sync.Mutex
	pending []waiter
	waiting int    // number of goroutines that wait for the log
	round   uint64 // the number of the latest empty transaction
}

type waiter struct {
	seq    uint64 // the transaction that the request waits for
	round  uint64 // the round in which the request arrived; any later round's empty transaction covers it
	answer func(error)
}

// mostWaiting is how many goroutines wait for the log concurrently: one for the group commit that
// is being written, and one for the next. Whenever a group becomes durable, one of them wakes.
const mostWaiting = 2

// await calls answer on another goroutine once transaction seq and all earlier ones are durable, or
// with the error that prevents that. answer must not block.
func (d *durability) await(seq uint64, answer func(error)) {
	d.mu.Lock()
	d.pending = append(d.pending, waiter{seq, d.round, answer})
	start := d.waiting < mostWaiting
	if start {
		d.waiting++
	}
	d.mu.Unlock()
	if start {
		go d.run()
	}
}

// awaitAll is like await, for everything that any client has ordered so far. Using the sequence
// number lets the next group commit complete it, whereas a later round would need another fsync.
func (d *durability) awaitAll(answer func(error)) { d.await(d.store.LastSeq(), answer) }

func (d *durability) run() {
	var ready []waiter
	for {
		d.mu.Lock()
		if len(d.pending) == 0 {
			d.waiting--
			d.mu.Unlock()
			return
		}
		d.round++
		round := d.round
		d.mu.Unlock()
		err := d.store.AwaitDurable(context.Background())
		// Other requests in the same group were ordered after the empty transaction, and need not wait
		// for another one.
		durable := d.store.DurableSeq()
		ready = d.take(round, durable, ready[:0])
		for i, w := range ready {
			if w.seq != 0 && w.seq <= durable {
				w.answer(nil)
			} else {
				w.answer(err)
			}
			ready[i].answer = nil
		}
	}
}

// take removes the pending requests that the round's transaction covers, or whose sequence number
// is known to be durable.
func (d *durability) take(round, durable uint64, dst []waiter) []waiter {
	d.mu.Lock()
	defer d.mu.Unlock()
	rest := d.pending[:0]
	for _, w := range d.pending {
		if w.round < round || w.seq != 0 && w.seq <= durable {
			dst = append(dst, w)
		} else {
			rest = append(rest, w)
		}
	}
	clear(d.pending[len(rest):])
	d.pending = rest
	return dst
}
