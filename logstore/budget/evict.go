package budget

import (
	"errors"
	"time"
)

// ErrEvicted is the reason for closing the connection of an evicted account.
var ErrEvicted = errors.New("the client stalled for longer than limits.stall_timeout while holding memory that others need; see limits.memory")

// progressBytes is how much a client must transfer per timeout to avoid counting as stalled.
const progressBytes = 1 << 20

// BeginIO marks the start of a wait for the client, which lasts until EndIO. Only such time counts
// as a stall, so no client is evicted because the disk is slow or because it waits for memory.
func (a *Account) BeginIO() {
	if a != nil {
		a.inIO.Store(true)
	}
}

// EndIO ends the wait, and records the bytes transferred since BeginIO.
func (a *Account) EndIO(bytes int) {
	if a != nil {
		a.moved.Add(int64(bytes))
		a.inIO.Store(false)
	}
}

// Sweep evicts accounts that have been stalled or overdrawn for timeout, but only if a request for
// the same Kind has waited for timeout/2. Call it several times per timeout. passed is the time
// since the last call.
func (b *Budget) Sweep(passed, timeout time.Duration) {
	for _, evict := range b.victims(passed, timeout) {
		evict()
	}
}

// victims picks the largest of the stalled accounts. If that is not enough, the next sweep picks
// smaller ones.
func (b *Budget) victims(passed, timeout time.Duration) (evict []func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.clock += passed
	var stalled []*Account
	largest := 0
	for a := range b.holders {
		q := b.queues[a.kind]
		if b.age(a, passed) >= timeout && len(q) > 0 && b.clock-q[0].since >= timeout/2 {
			stalled, largest = append(stalled, a), max(largest, a.size())
		}
	}
	for _, a := range stalled {
		if 2*a.size() >= largest {
			evict, a.evict = append(evict, a.evict), nil
			delete(b.holders, a)
			b.evictions++
		}
	}
	return evict
}

// age updates and returns how long an account has been stalled or overdrawn. It returns 0 unless
// the owner is waiting for its client.
func (b *Budget) age(a *Account, passed time.Duration) time.Duration {
	if a.moved.Load() >= progressBytes {
		a.moved.Store(0)
		a.stalled = 0
	}
	if !a.inIO.Load() {
		return 0
	}
	a.stalled += passed
	if b.overdraft.account != a {
		return a.stalled
	}
	b.overdraft.lasted += passed
	return max(a.stalled, b.overdraft.lasted)
}
