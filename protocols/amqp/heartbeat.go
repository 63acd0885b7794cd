package amqp

import (
	"sync"
	"time"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

// pulse runs twice in each heartbeat interval. It frees unused memory, notices a lost client while
// the reader is blocked, and sends a heartbeat (4.2.7). It sends one even after other traffic,
// because some clients give up after a single interval of silence.
type pulse struct {
	c       *connection
	every   time.Duration
	mu      sync.Mutex
	timer   *time.Timer
	stopped bool
}

func newPulse(c *connection, interval time.Duration) *pulse {
	p := &pulse{c: c, every: interval / 2}
	p.mu.Lock()
	p.timer = time.AfterFunc(p.every, p.beat)
	p.mu.Unlock()
	return p
}

func (p *pulse) beat() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopped {
		return
	}
	if p.c.out.Err() != nil {
		p.c.cut() // the reader may be waiting for something else than the client
		return
	}
	if p.c.out.Waiting() == 0 { // else the client takes nothing, and need not be told that there is more
		p.c.out.Write(wire.HeartbeatFrame)
	}
	p.c.publisher.rest()
	p.timer.Reset(p.every)
}

// stop ends it. No heartbeat is written when it has returned.
func (p *pulse) stop() {
	p.mu.Lock()
	p.stopped = true
	p.timer.Stop()
	p.mu.Unlock()
}
