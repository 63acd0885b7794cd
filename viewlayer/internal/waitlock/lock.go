// Package waitlock provides a cancellable lock for code that holds a lock during a commit. Without
// a quorum, the commit can block indefinitely, so waiters must be able to give up.
package waitlock

import (
	"cmp"
	"context"
	"time"
)

// Lock is a mutex whose waiters can give up. New returns one.
type Lock chan struct{}

func New() Lock { return make(Lock, 1) }

// Lock waits until the lock is free, and takes it.
func (l Lock) Lock() { l <- struct{}{} }

func (l Lock) Unlock() { <-l }

// TryLock takes the lock if it is free, and reports whether it was.
func (l Lock) TryLock() bool {
	select {
	case l <- struct{}{}:
		return true
	default:
		return false
	}
}

// LockUntil waits for the lock until the timeout's channel delivers or ctx ends, and reports
// whether it has taken the lock.
func (l Lock) LockUntil(ctx context.Context, timeout <-chan time.Time) bool {
	select {
	case l <- struct{}{}:
		return true
	case <-timeout:
	case <-ctx.Done():
	}
	return false
}

// LockContext waits for the lock, and returns the error of ctx if that ends first.
func (l Lock) LockContext(ctx context.Context) error {
	if l.LockUntil(ctx, nil) {
		return nil
	}
	return ctx.Err()
}

// LockWhile is like LockContext, but also gives up if available returns an error. It calls
// available each time that a channel from pause fires.
func (l Lock) LockWhile(ctx context.Context, pause func() <-chan time.Time, available func() error) error {
	for !l.TryLock() && !l.LockUntil(ctx, pause()) {
		if err := cmp.Or(ctx.Err(), available()); err != nil {
			return err
		}
	}
	return nil
}
