package tick

import (
	"sync/atomic"
	"time"
)

// Signal wakes periodic work that has slowed down because nothing changed. The zero value is ready.
type Signal struct{ next atomic.Pointer[chan struct{}] }

// Next returns a channel that the next Raise closes. Call it before looking at the state.
func (s *Signal) Next() <-chan struct{} {
	for {
		if c := s.next.Load(); c != nil {
			return *c
		}
		c := make(chan struct{})
		if s.next.CompareAndSwap(nil, &c) {
			return c
		}
	}
}

// Raise announces a change. It costs one atomic load unless Next was called since the last change.
func (s *Signal) Raise() {
	if s.next.Load() == nil {
		return
	}
	if c := s.next.Swap(nil); c != nil {
		close(*c)
	}
}

// Poller is a Ticker with a short period that slows down to Idle while its Signal is not raised.
// Its owner selects on both C and Raised.
type Poller struct {
	*time.Timer
	// Raised is closed by the first change in a period. The owner then calls Hurry.
	Raised <-chan struct{}
	signal *Signal
	period time.Duration
}

// NewPoller returns a Poller whose first period has begun, and is short.
func NewPoller(period time.Duration, s *Signal) *Poller {
	return &Poller{Timer: time.NewTimer(Pause(period)), signal: s, period: period}
}

// Next begins a long period. Call it before the work, so that no change is missed.
func (p *Poller) Next() {
	p.Raised = p.signal.Next()
	p.Reset(Pause(Idle))
}

// Hurry shortens the current period, so that it ends within one short period.
func (p *Poller) Hurry() {
	if p.Raised != nil {
		p.Raised = nil
		p.Reset(Pause(p.period))
	}
}
