package queue

import (
	"context"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/internal/waitlock"
)

// turn is a lock that is held during a commit. While a cluster has no majority nobody waits for it:
// lock returns the store's *logstore.UnavailableError.
type turn struct{ mu waitlock.Lock }

func newTurn() turn { return turn{waitlock.New()} }

// turnCheck is how often a waiter checks that there is a majority.
const turnCheck = 100 * time.Millisecond

func (t turn) lock(ctx context.Context, v *View) error {
	if !v.shared {
		t.mu.Lock()
		return nil
	}
	if t.tryLock() {
		return nil
	}
	if err := v.store.Available(); err != nil {
		return err
	}
	return t.mu.LockWhile(ctx, func() <-chan time.Time { return v.after(turnCheck) }, v.store.Available)
}

func (t turn) tryLock() bool { return t.mu.TryLock() }
func (t turn) unlock()       { t.mu.Unlock() }
