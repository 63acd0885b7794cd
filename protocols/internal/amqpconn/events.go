package amqpconn

import (
	"errors"
	"os"
	"time"
)

// ErrEvents means that another goroutine has posted work for the reader.
var ErrEvents = errors.New("the read was interrupted by pending events")

// Post queues work for the reader, and wakes it. It does not block. An error from the work ends the
// connection.
func (c *Conn) Post(f func() error) {
	c.mu.Lock()
	c.events = append(c.events, f)
	c.sock.SetReadDeadline(time.Unix(1, 0)) // it fails only on a closed socket, whose reader is awake
	c.mu.Unlock()
}

// Receive reads from the socket, or returns ErrEvents if work was posted. Only the reader calls it.
// It reports to the budget how long the client takes to send.
//
// If a client without heartbeats becomes idle, Receive also returns ErrEvents once, so that the
// reader can shrink its buffer.
func (c *Conn) Receive(p []byte) (int, error) {
	c.mu.Lock()
	if len(c.events) > 0 {
		c.mu.Unlock()
		return 0, ErrEvents
	}
	isIdleCheck := c.hasNoHeartbeats && !c.isIdle
	if c.silence > 0 {
		c.sock.SetReadDeadline(time.Now().Add(c.silence)) // the read fails too
	} else if isIdleCheck {
		c.sock.SetReadDeadline(time.Now().Add(RestEvery)) // the read fails too
	}
	c.mu.Unlock()
	c.receiving.BeginIO()
	n, err := c.sock.Read(p)
	c.receiving.EndIO(n)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.mu.Lock()
		if len(c.events) > 0 {
			err = ErrEvents
		} else if isIdleCheck {
			c.isIdle, err = true, ErrEvents
		}
		c.mu.Unlock()
	}
	if n > 0 {
		c.isIdle = false
		c.noteRead(n)
	}
	return n, err
}

// NoteActivity restarts the heartbeat timeout of a Receive in progress. A transport calls it for
// traffic that carries no data, such as a WebSocket ping.
func (c *Conn) NoteActivity() {
	c.mu.Lock()
	if c.silence > 0 && len(c.events) == 0 { // an event has set the deadline to interrupt the read
		c.sock.SetReadDeadline(time.Now().Add(c.silence)) // the read fails too
	}
	c.mu.Unlock()
	c.dialect.NoteAlive()
}

// RunEvents runs the posted work, up to the first error. The reader calls it.
func (c *Conn) RunEvents() error {
	c.mu.Lock()
	events := c.events
	c.events = nil
	if c.silence == 0 {
		c.sock.SetReadDeadline(time.Time{}) // the read fails too
	}
	c.mu.Unlock()
	for _, f := range events {
		if err := f(); err != nil {
			return err
		}
	}
	return nil
}

// IgnoreEvents drops the posted work, and lets the reader read until the deadline.
func (c *Conn) IgnoreEvents(deadline time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.events, c.silence, c.hasNoHeartbeats = nil, 0, false
	c.sock.SetReadDeadline(deadline) // the read fails too
}

// SetSilence sets how long the client may send nothing before it counts as dead. 0 means no limit.
func (c *Conn) SetSilence(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.silence, c.hasNoHeartbeats = d, d == 0
}
