package amqpclient

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

// redialPause is how long a failed dial's error is reused for other callers, of which there can be
// hundreds.
const redialPause = 250 * time.Millisecond

// Pool opens channels on one connection for each vhost. All of them share one budget. It holds no
// connection without a channel, and is safe for concurrent use.
type Pool struct {
	dialer Dialer
	budget *budget

	mu         sync.Mutex
	vhosts     map[string]*shared
	open, most int       // current and maximum number of channels
	refused    time.Time // when Open last returned ErrNoChannel
}

// shared is the connection to one vhost. The semaphore busy guards its fields.
type shared struct {
	busy   chan struct{}
	c      *conn
	err    error // the error of the last dial
	dialed time.Time
}

// NewPool returns a pool with a limit on its channels, and an approximate limit on the bytes of its
// deliveries.
func NewPool(d Dialer, channels, bytes int) *Pool {
	return &Pool{dialer: d, budget: newBudget(bytes), vhosts: map[string]*shared{}, most: channels}
}

// Open returns a new channel, or ErrNoChannel at a limit of the pool or the broker.
func (p *Pool) Open(ctx context.Context, vhost string) (*Channel, error) {
	ch, err := p.tryOpen(ctx, vhost)
	if errors.Is(err, ErrNoChannel) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.refused = time.Now()
	}
	return ch, err
}

// HasRefused reports whether Open has returned ErrNoChannel within the given period.
func (p *Pool) HasRefused(within time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.refused) < within
}

func (p *Pool) tryOpen(ctx context.Context, vhost string) (*Channel, error) {
	s := p.sharedOf(vhost)
	select {
	case s.busy <- struct{}{}:
		defer func() { <-s.busy }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	others, hasCapacity := p.reserve()
	if !hasCapacity {
		return nil, ErrNoChannel
	}
	ch, err := p.openOn(ctx, s, vhost)
	if err == nil {
		ch.onLeave = p.free
		return ch, nil
	}
	p.free()
	// A broker reports a user's or a node's limit only by closing the whole connection. The pool
	// then stays well below that limit, which other clients may share.
	if e, ok := errors.AsType[*CloseError](err); ok && e.Code == wire.NotAllowed && s.err == nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.most, err = min(p.most, others/2), ErrNoChannel
	}
	return nil, err
}

func (p *Pool) openOn(ctx context.Context, s *shared, vhost string) (*Channel, error) {
	if s.c != nil {
		if ch, err := s.c.open(); !errors.Is(err, errEnded) {
			return ch, err
		}
	}
	if s.err == nil || time.Since(s.dialed) >= redialPause {
		s.c, s.err = p.dialer.dial(ctx, vhost, p.budget)
		s.dialed = time.Now()
	}
	if s.err != nil {
		return nil, s.err
	}
	return s.c.open()
}

func (p *Pool) sharedOf(vhost string) *shared {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.vhosts[vhost] == nil {
		p.vhosts[vhost] = &shared{busy: make(chan struct{}, 1)}
	}
	return p.vhosts[vhost]
}

func (p *Pool) reserve() (others int, hasCapacity bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.open >= p.most {
		return p.open, false
	}
	p.open++
	return p.open - 1, true
}

func (p *Pool) free() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.open--
}
