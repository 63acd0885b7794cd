package amqpconn

import (
	"sync"
	"time"
)

// RestEvery is how often a connection without heartbeats frees its unused memory.
const RestEvery = 30 * time.Second

// Pulse sends heartbeats, and notices a lost client while the reader waits for something else.
type Pulse struct {
	mu      sync.Mutex
	timer   *time.Timer
	stopped bool
}

// StartPulse writes the heartbeat frame at each beat, and then calls rest, which frees unused
// memory. It closes the connection once the writer has failed.
func (c *Conn) StartPulse(every time.Duration, heartbeat []byte, rest func()) *Pulse {
	p := new(Pulse)
	beat := func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.stopped {
			return
		}
		if c.out.Err() != nil {
			c.Cut()
			return
		}
		if c.out.Waiting() == 0 { // a client that is not reading needs no further heartbeat
			c.out.Write(heartbeat)
		}
		rest()
		p.timer.Reset(every)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.timer = time.AfterFunc(every, beat)
	return p
}

// Stop ends a pulse, which may be nil. No heartbeat is written after it returns.
func (p *Pulse) Stop() {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stopped = true
	p.timer.Stop()
}
