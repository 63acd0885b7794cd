package amqpclient

import (
	"sync"
	"time"
)

// lagTime is how long after a wait for the budget a reader may still be behind the broker.
const lagTime = 500 * time.Millisecond

// budget bounds the bytes of the deliveries that were read and not released. A prefetch cannot do
// that, because it counts messages. Each connection may exceed the budget by one message.
type budget struct {
	mu       sync.Mutex
	free     int
	capacity chan struct{} // closed when free is no longer negative; nil unless free is negative
	refilled time.Time     // when room was last closed
}

func newBudget(bytes int) *budget { return &budget{free: bytes} }

func (b *budget) add(bytes int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch b.free += bytes; {
	case b.free < 0 && b.capacity == nil:
		b.capacity = make(chan struct{})
	case b.free >= 0 && b.capacity != nil:
		close(b.capacity)
		b.capacity, b.refilled = nil, time.Now()
	}
}

func (b *budget) awaitCapacity(stop <-chan struct{}) {
	b.mu.Lock()
	capacity := b.capacity
	b.mu.Unlock()
	if capacity != nil {
		select {
		case <-capacity:
		case <-stop:
		}
	}
}

// wasSpent reports whether the budget was exhausted at any time within the given period.
func (b *budget) wasSpent(within time.Duration) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.capacity != nil || time.Since(b.refilled) < within
}
