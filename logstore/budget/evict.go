package budget

import (
	"errors"
	"time"
)

// ErrEvicted is the reason for closing the connection of an evicted account.
var ErrEvicted = errors.New("the client held memory that others wait for, for longer than limits.stall_timeout; see limits.memory")

// progressBytes is how much a client must move within the timeout so that it is not stalled.
const progressBytes = 1 << 20

// BeginIO says that the owner waits for its client until EndIO. Only such time counts as a stall,
// so no client is evicted because the disk is slow or because it waits for memory.
func (a *Account) BeginIO() {
	if a != nil {
		a.inIO.Store(true)
	}
}

// EndIO says how many bytes the client has sent or taken since BeginIO.
func (a *Account) EndIO(bytes int) {
	if a != nil {
		a.moved.Add(int64(bytes))
		a.inIO.Store(false)
	}
}

// Sweep evicts accounts that have stalled, or overdrawn, for the timeout, if a request for their
// kind of memory has waited for half of it. The budget's owner calls Sweep several times within
// the timeout, with the time that has passed since the last call.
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

// age returns for how long an account has stalled or overdrawn, or 0 if its client is not waited
// for.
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
