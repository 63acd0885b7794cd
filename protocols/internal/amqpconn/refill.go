package amqpconn

import "time"

// A publisher that limits its unconfirmed messages sends more as soon as it gets confirms. If the
// next commit began at once, it would miss those messages. The publisher's window would stay split
// over two commits, and each message would wait for both. A cluster node therefore waits until the
// window is full again (docs/internals/amqp.md#the-publishers-window).

const (
	refillMax = 5 * time.Millisecond
	// RefillBytes is the memory of a batch with about 256 KiB of messages. A larger commit's cost is
	// dominated by its bytes, and not by its round trip.
	RefillBytes = 1 << 20
	// missesMax bounds the back-off: a publisher that does not wait for confirms pays one wait in 128.
	missesMax = 8
)

// RefillPatience gives the client half of a commit's duration. Waiting for a whole commit would
// gain nothing.
func RefillPatience(commit time.Duration) time.Duration { return min(commit/2, refillMax) }

// refill holds what a connection has learned about its client's confirm window. The publisher's
// lock guards it.
type refill struct {
	awaited     int // number of messages that ends the current wait; 0 if not waiting
	unconfirmed int // unconfirmed messages when the last commit ended
	misses      int // waits that delayed messages without benefit, minus successful waits
	skips       int // commits until the next wait
}

// window notes how many messages are unconfirmed at the end of a commit. It returns how many the
// next commit should wait for, or 0.
func (l *refill) window(unconfirmed int) int {
	most := max(unconfirmed, l.unconfirmed) // a client may wait for all confirms before it continues
	l.unconfirmed = unconfirmed
	if l.skips > 0 {
		l.skips--
		return 0
	}
	return most
}

// learn notes whether the window was filled in time.
func (l *refill) learn(filled bool) {
	if filled {
		l.misses = max(l.misses-1, 0)
		return
	}
	l.misses = min(l.misses+1, missesMax)
	l.skips = 1<<(l.misses-1) - 1
}

// awaitWindow waits for the messages that the client sends in answer to confirms. The lock is held,
// and is released meanwhile.
func (p *committer[T]) awaitWindow(unconfirmed int, patience time.Duration) {
	l := &p.refill
	window := l.window(unconfirmed)
	if window <= max(p.filling.count(), 1) || p.hurried > 0 || p.starved || p.stopping || p.filling.held() >= RefillBytes {
		return
	}
	late := false
	timer := time.AfterFunc(patience, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		late = true
		p.work.Signal()
	})
	defer timer.Stop()
	for l.awaited = window; l.awaited > 0 && !late && !p.stopping; {
		p.work.Wait()
	}
	l.awaited = 0
	if p.filling.count() > 0 {
		l.learn(!late)
	}
}

// noteAdded ends the wait if the window is full. The caller holds the lock.
func (p *committer[T]) noteAdded() {
	if a := p.refill.awaited; a > 0 && (p.filling.count() >= a || p.filling.held() >= RefillBytes) {
		p.stopAwaitingWindow()
	}
}

// stopAwaitingWindow lets the next commit begin. The caller holds the lock.
func (p *committer[T]) stopAwaitingWindow() {
	if p.refill.awaited > 0 {
		p.refill.awaited = 0
		p.work.Signal()
	}
}

// awaitIdle waits until the committer's goroutine is idle. That goroutine stops waiting for more
// messages meanwhile. The caller holds the lock.
func (p *committer[T]) awaitIdle() {
	p.hurried++
	p.stopAwaitingWindow()
	p.idle.Wait()
	p.hurried--
}
