package kafka

import "sync"

// allowance is a weighted FIFO semaphore, so that small requests cannot starve a large one.
type allowance struct {
	mu      sync.Mutex
	size    int64
	left    int64
	waiting []allowanceRequested
}

type allowanceRequested struct {
	n     int64
	ready chan struct{}
}

func newAllowance(size int64) *allowance { return &allowance{size: size, left: size} }

// take acquires n units, or the whole capacity if n is larger, and returns how many it acquired. It
// gives up when done is closed.
func (a *allowance) take(n int64, done <-chan struct{}) (int64, bool) {
	a.mu.Lock()
	n = min(n, a.size)
	if len(a.waiting) == 0 && a.left >= n {
		a.left -= n
		a.mu.Unlock()
		return n, true
	}
	w := allowanceRequested{n, make(chan struct{})}
	a.waiting = append(a.waiting, w)
	a.mu.Unlock()
	select {
	case <-w.ready:
		return n, true
	case <-done:
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range a.waiting {
		if a.waiting[i].ready == w.ready {
			a.waiting = append(a.waiting[:i], a.waiting[i+1:]...)
			a.serve()
			return 0, false
		}
	}
	a.left += n // the units were granted at the same moment
	a.serve()
	return 0, false
}

// give releases the units that take returned.
func (a *allowance) give(n int64) {
	a.mu.Lock()
	a.left += n
	a.serve()
	a.mu.Unlock()
}

// serve wakes the waiters at the front of the queue for which there are enough units. The caller
// holds the lock.
func (a *allowance) serve() {
	for len(a.waiting) > 0 && a.left >= a.waiting[0].n {
		a.left -= a.waiting[0].n
		close(a.waiting[0].ready)
		a.waiting = a.waiting[1:]
	}
}
