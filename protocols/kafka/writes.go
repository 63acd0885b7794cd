package kafka

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/logstore/direct"
)

// A commit in a cluster takes a round trip through the replicated log. A client that sends without
// waiting would overrun a connection that commits each request alone. The reading goroutine
// therefore only validates such requests, and those that arrive during one commit share the next.
// Commits do not overlap, because the replicated log lets a small one overtake a large one.

// A client that limits its requests in flight sends the next ones together, once it has its
// responses. If the first one started an upload alone, the others would wait for two uploads.
// librdkafka has five requests in flight with one partition each, and would get half its
// throughput. After an upload during which requests arrived, the next commit therefore waits for a
// fraction of that upload's duration.
const (
	batchShare = 8
	batchMax   = 10 * time.Millisecond
)

// pendingWrite is one or more requests of a kind that are committed together.
type pendingWrite interface {
	// absorb merges the next single request into this write, or returns false.
	absorb(next pendingWrite) bool
	// commit commits the requests, and sends their responses.
	commit()
	refuse(err error)
	// isAnswered reports whether the client waits for responses, and therefore retries requests that
	// get none.
	isAnswered() bool
}

// writes are a connection's requests that wait for their commit. connection.mu guards the fields.
type writes struct {
	waiting  []pendingWrite
	running  bool // a goroutine is committing the writes
	deserted bool // the client will get no more responses
	overlaps bool // a request has arrived during a commit since the last commit ended
	// batch is how long the next commit waits for more requests.
	batch time.Duration
	// done lets the reading goroutine wait until nothing is running.
	done sync.WaitGroup
	// producer belongs to the commit in progress, and needs no lock.
	producer direct.Producer
}

// isFull reports whether the next commit accepts no more requests, so that reading more would only
// use memory.
func (w *writes) isFull() bool { return len(w.waiting) > 1 }

// submit commits a request after all earlier ones. The reading goroutine does that itself if the
// commit is quick and nothing waits.
func (c *connection) submit(next pendingWrite, isQuick bool) {
	w := &c.writes
	c.mu.Lock()
	wasRunning := w.running
	gathers := !isQuick && w.batch > 0
	if n := len(w.waiting); (wasRunning || gathers) && (n == 0 || !w.waiting[n-1].absorb(next)) {
		w.waiting = append(w.waiting, next)
	}
	w.running, w.overlaps = wasRunning || !isQuick, wasRunning
	c.mu.Unlock()
	switch {
	case wasRunning:
	case isQuick:
		next.commit()
	case gathers:
		w.done.Go(c.commitWaiting)
	default:
		w.done.Go(func() {
			c.commitTimed(next)
			c.commitWaiting()
		})
	}
}

// commitTimed commits, and decides how long the next commit waits for more requests.
func (c *connection) commitTimed(next pendingWrite) {
	w, began := &c.writes, time.Now()
	next.commit()
	c.mu.Lock()
	defer c.mu.Unlock()
	w.batch = 0
	if w.producer.HasWaited() && w.overlaps {
		w.batch = min(time.Since(began)/batchShare, batchMax)
	}
	w.overlaps = false
}

func (c *connection) commitWaiting() {
	w := &c.writes
	for {
		c.mu.Lock()
		if w.running = len(w.waiting) > 0; !w.running {
			c.mu.Unlock()
			return
		}
		if batch := w.batch; batch > 0 && !w.isFull() {
			c.mu.Unlock()
			time.Sleep(batch)
			c.mu.Lock()
		}
		next, deserted := w.waiting[0], w.deserted
		w.waiting = slices.Delete(w.waiting, 0, 1)
		c.mu.Unlock()
		wake(c.capacity)
		// A client that has disconnected may have retried the requests elsewhere, and sent newer ones.
		if c.ctx.Err() != nil || deserted && next.isAnswered() {
			next.refuse(context.Canceled)
		} else {
			c.commitTimed(next)
		}
	}
}

// finishWrites waits for the writes of a connection that is no longer read.
func (c *connection) finishWrites(deserted bool) {
	c.mu.Lock()
	c.writes.deserted = deserted
	c.mu.Unlock()
	c.writes.done.Wait()
}
