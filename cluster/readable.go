package cluster

import (
	"sync"
	"time"
)

// While its disk is slow, a node can keep receiving and applying many megabytes that its consumers
// cannot read yet. beat.Last does not reveal this lag, so it is measured separately.

// readDelay is how long received entries take to become readable. It has its own lock, because a
// heartbeat must not wait for the log's.
type readDelay struct {
	mu    sync.Mutex
	since time.Time     // start of the current measurement, or zero
	took  time.Duration // result of the previous measurement
}

func (d *readDelay) set(since time.Time, took time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.since, d.took = since, took
}

func (d *readDelay) at(now time.Time) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.since.IsZero() {
		return d.took
	}
	return max(d.took, now.Sub(d.since))
}

// measureReadDelay times an empty transaction queued after the received entries. That transaction
// stays on this node, and causes no write and no sync. The measurement is skipped if the log is
// idle and the last result was fast.
func (n *Node) measureReadDelay() {
	var measured uint64
	var took time.Duration
	n.every(beatEvery, func() {
		received, began := n.replicated.last.Load(), time.Now()
		if received == measured && took < beatEvery {
			return
		}
		n.readDelay.set(began, took)
		n.store.AwaitDurable(n.ctx) // a log failure stops the node anyway
		measured, took = received, time.Since(began)
		n.readDelay.set(time.Time{}, took)
	})
}
