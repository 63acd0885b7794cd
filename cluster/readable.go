package cluster

import (
	"sync"
	"time"
)

// A node goes on receiving and applying many megabytes while its log waits for the disk, but its
// consumers can read only what is written. So beat.Last does not show that they get nothing.

// readDelay is how long received entries take to become readable. It has its own lock, because a
// heartbeat must not wait for the log's.
type readDelay struct {
	mu    sync.Mutex
	since time.Time     // when the open measurement began; zero: none is open
	took  time.Duration // the measurement before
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

// measureReadDelay times an empty transaction behind the received entries. That transaction stays
// on this node, and causes no write and no sync. An idle log that was quick is left alone.
func (n *Node) measureReadDelay() {
	var measured uint64
	var took time.Duration
	n.every(beatEvery, func() {
		received, began := n.replicated.last.Load(), time.Now()
		if received == measured && took < beatEvery {
			return
		}
		n.readDelay.set(began, took)
		n.store.AwaitDurable(n.ctx) // a log that has failed ends the node
		measured, took = received, time.Since(began)
		n.readDelay.set(time.Time{}, took)
	})
}
