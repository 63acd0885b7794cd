package stream

import (
	"net"
	"sync"
	"time"
)

// writeDeadline decides when a write fails because the peer does not read. The deadline is extended
// while the write waits, because a TLS connection cannot write again after a timeout.
//
// It has its own lock, so that the connection's reader never waits for goroutines that append.
type writeDeadline struct {
	conn     net.Conn
	patience time.Duration

	mu    sync.Mutex
	due   time.Time // when the current write's timeout expires; zero between writes
	alive time.Time // until when the peer counts as alive
}

// write writes p, and fails when patience has passed and the peer no longer counts as alive.
func (d *writeDeadline) write(p []byte) error {
	d.set(&d.due, time.Now().Add(d.patience))
	defer d.set(&d.due, time.Time{})
	_, err := d.conn.Write(p)
	return err
}

// windDown makes the peer count as alive for at most patience from now.
func (d *writeDeadline) windDown() {
	d.mu.Lock()
	alive := d.alive
	d.mu.Unlock()
	if last := time.Now().Add(d.patience); alive.After(last) {
		d.set(&d.alive, last)
	}
}

// set changes due or alive, and gives the current write the later of the two as its deadline.
func (d *writeDeadline) set(field *time.Time, to time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	*field = to
	if d.due.IsZero() {
		return
	}
	at := d.due
	if d.alive.After(at) {
		at = d.alive
	}
	d.conn.SetWriteDeadline(at) // the write fails too
}
