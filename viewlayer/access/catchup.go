package access

import (
	"context"
	"sync"
	"time"
)

const (
	// catchUpStep is the least time between two round trips, so that a flood of wrong passwords puts
	// no load on the replicated log.
	catchUpStep = 20 * time.Millisecond
	// catchUpLimit bounds the wait while the cluster has no majority.
	catchUpLimit = time.Second
	// freshFor is how long a round trip serves later refusals too. A change waits longer than that for
	// a silent node, so a change that was answered meanwhile has arrived here.
	freshFor = 500 * time.Millisecond
)

// catchUp lets the callers that wait at the same time share a round trip.
type catchUp struct {
	mu    sync.Mutex
	next  chan struct{} // closed after the round trip that has not begun yet; nil if none is planned
	began time.Time     // of the last round trip
	ended time.Time     // of the last round trip
}

// CatchUp waits until this node has the changes that other nodes confirmed before the call. A login
// calls it before it refuses: a client may come here the moment after another node created its
// user. On a single node it returns false at once.
func (t *Table) CatchUp(ctx context.Context) (waited bool) {
	if t.drafted != nil || !t.opts.Store.IsFollowing() {
		return false
	}
	c := &t.catchUp
	c.mu.Lock()
	if c.next == nil {
		c.next = make(chan struct{})
		t.opts.AfterFunc(min(catchUpStep, c.began.Add(catchUpStep).Sub(t.opts.Now())), t.roundTrip)
	}
	done := c.next
	c.mu.Unlock()
	select {
	case <-done:
	case <-ctx.Done():
	}
	return true
}

// catchUpToRefuse catches up before an operation is refused, and reports whether the caller should
// decide again. A request that names thousands of forbidden topics waits only once. The table may
// be nil.
func (t *Table) catchUpToRefuse() bool {
	if t == nil || !t.opts.Store.IsFollowing() {
		return false
	}
	c := &t.catchUp
	c.mu.Lock()
	isFresh := t.opts.Now().Sub(c.ended).Abs() < freshFor
	c.mu.Unlock()
	if !isFresh {
		t.CatchUp(context.Background())
	}
	t.Refresh()
	return true
}

func (t *Table) roundTrip() {
	c := &t.catchUp
	c.mu.Lock()
	done := c.next
	c.next, c.began = nil, t.opts.Now()
	c.mu.Unlock()
	defer close(done)
	ctx, cancel := context.WithTimeout(context.Background(), catchUpLimit)
	defer cancel()
	_ = t.opts.Store.CatchUp(ctx) // after a failure the table answers with what it has
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended = t.opts.Now()
}
