package vhostquota

import (
	"context"
	"sync"
	"time"
)

const (
	// A measurement is cached for ageFactor times as long as it took. Measuring a large vhost
	// therefore takes about 2% of a core.
	ageFactor = 50
	// ageLimit keeps one slow measurement from delaying the next for long.
	ageLimit = 5 * time.Second
)

// gauge caches the usage of one resource in one vhost.
type gauge struct {
	now     func() time.Time
	measure func(context.Context) int64 // the result is incomplete if the context has ended
	maxAge  time.Duration               // the minimum time for which a measurement is cached

	measuring sync.Mutex // held during measure, and taken before mu

	mu       sync.Mutex
	measured int64
	admitted int64 // since the last measurement began
	at       time.Time
	lasts    time.Duration
	// The margin of admitBeyond begins at base, the lowest usage since its first call at baseLimit.
	// That can be far above a limit that was lowered or overshot. It is 0 below the limit.
	base, baseLimit int64
}

func (g *gauge) last() int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.measured
}

// admit reports whether the usage is below a limit, and counts n if so.
func (g *gauge) admit(n, most int64) bool {
	g.refresh(context.Background())
	if g.mayHaveReached(most) {
		g.measuring.Lock()
		if g.mayHaveReached(most) {
			g.update(context.Background())
		}
		g.measuring.Unlock()
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.measured >= most {
		return false
	}
	g.admitted += n
	return true
}

// admitBeyond is like admit, but lets the usage exceed a reached limit by a margin.
func (g *gauge) admitBeyond(n, most, margin int64) bool {
	g.mu.Lock()
	if g.base == 0 || g.baseLimit != most {
		g.base, g.baseLimit = g.measured, most
	}
	base := max(g.base, most)
	g.mu.Unlock()
	return g.admit(n, base+margin)
}

// mayHaveReached reports whether only a new measurement can tell if the usage is below a limit.
func (g *gauge) mayHaveReached(most int64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.at.IsZero() || g.measured < most && g.measured+g.admitted >= most
}

// refresh replaces an old measurement, unless another goroutine is doing so.
func (g *gauge) refresh(ctx context.Context) {
	g.mu.Lock()
	isOld := g.now().Sub(g.at).Abs() >= g.lasts // the clock may have been set back
	g.mu.Unlock()
	if isOld && g.measuring.TryLock() {
		defer g.measuring.Unlock()
		g.update(ctx)
	}
}

// update measures the usage. The caller holds g.measuring.
func (g *gauge) update(ctx context.Context) {
	g.mu.Lock()
	began, covered := g.now(), g.admitted
	g.mu.Unlock()
	measured := g.measure(ctx)
	if ctx.Err() != nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.base = min(g.base, measured)
	if measured < g.baseLimit {
		g.base = 0
	}
	g.measured, g.admitted, g.at = measured, g.admitted-covered, g.now()
	g.lasts = min(max(g.maxAge, ageFactor*g.at.Sub(began)), ageLimit)
}
