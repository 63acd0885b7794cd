package budget

import (
	"slices"
	"sync/atomic"
	"time"
)

// Account tracks one owner's memory of one Kind. Only BeginIO and EndIO may be called concurrently
// with other methods. The owner must call Set(0) when done.
type Account struct {
	budget *Budget
	evict  func()
	kind   Kind

	inIO  atomic.Bool
	moved atomic.Int64 // bytes transferred since Sweep last saw progress

	// These change under Budget.mu.
	held    int // a multiple of Small
	pinned  int
	stalled time.Duration
}

// Account returns an empty account. If evict is not nil, Sweep may call it to end the owner's
// connection.
func (b *Budget) Account(k Kind, evict func()) *Account {
	if b == nil {
		return nil
	}
	return &Account{budget: b, kind: k, evict: evict}
}

// counted rounds an amount, so that most changes need no lock.
func counted(bytes int) int {
	if bytes <= Small {
		return 0
	}
	return (bytes + Small - 1) &^ (Small - 1)
}

func (a *Account) size() int { return a.held + a.pinned }

// Set records the owner's current usage, even if that exceeds the budget.
func (a *Account) Set(bytes int) {
	if a != nil && counted(bytes) != a.held {
		a.change(counted(bytes), true)
	}
}

// TrySet is like Set, but returns false and changes nothing if the budget has no space for an
// increase.
func (a *Account) TrySet(bytes int) bool {
	return a == nil || counted(bytes) == a.held || a.change(counted(bytes), false)
}

func (a *Account) change(bytes int, force bool) bool {
	b := a.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	// Waiters exist only while there is no space, so this cannot jump the queue.
	if !force && bytes > a.held && !b.hasCapacity(a.kind) && b.overdraft.account != a {
		return false
	}
	b.record(a, bytes)
	b.serve()
	return true
}

// Await is like Set, but waits for its turn if there is no space. It reports false and changes
// nothing if done is closed first.
func (a *Account) Await(bytes int, done <-chan struct{}) bool {
	if a.TrySet(bytes) {
		return true
	}
	w := a.enqueue(counted(bytes))
	select {
	case <-w.granted:
		return true
	case <-done:
		return !a.withdraw(w)
	}
}

func (a *Account) enqueue(bytes int) *waiter {
	b := a.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	w := &waiter{a, bytes, b.clock, make(chan struct{})}
	b.queues[a.kind] = append(b.queues[a.kind], w)
	b.waits++
	if a.held > 0 {
		b.lend()
	}
	b.serve()
	return w
}

// withdraw takes a waiter out of its queue, and reports false if it was granted meanwhile.
func (a *Account) withdraw(w *waiter) bool {
	b := a.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	i := slices.Index(b.queues[a.kind], w)
	if i >= 0 {
		b.queues[a.kind] = slices.Delete(b.queues[a.kind], i, i+1)
	}
	return i >= 0
}

// Window is Budget.Window for the account's kind.
func (a *Account) Window(usual int) int {
	if a == nil {
		return usual
	}
	return a.budget.Window(a.kind, usual)
}

// Pin records that the owner holds p, which other accounts of its kind may hold too. The budget
// counts p once.
func (a *Account) Pin(p []byte) { a.pin(p, 1) }

// Unpin undoes one Pin.
func (a *Account) Unpin(p []byte) { a.pin(p, -1) }

func (a *Account) pin(p []byte, by int) {
	if a == nil || len(p) == 0 {
		return
	}
	b, key := a.budget, &p[0]
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.pinned[key] == 0 {
		b.used[a.kind] += int64(len(p))
	}
	if b.pinned[key] += by; b.pinned[key] == 0 {
		b.used[a.kind] -= int64(len(p))
		delete(b.pinned, key)
	}
	a.pinned += by * len(p)
	b.record(a, a.held)
	b.serve()
}
