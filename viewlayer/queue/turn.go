package queue

import (
	"context"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/internal/waitlock"
)

// turn is a lock that is held during a commit. While a cluster has no majority nobody waits for it:
// take returns the store's *logstore.UnavailableError.
type turn struct{ lock waitlock.Lock }

func newTurn() turn { return turn{waitlock.New()} }

// turnCheck is how often a waiter checks that there is a majority.
const turnCheck = 100 * time.Millisecond

func (t turn) take(ctx context.Context, v *View) error {
	if !v.shared {
		t.lock.Lock()
		return nil
	}
	for !t.try() {
		if err := v.store.Available(); err != nil || t.lock.LockUntil(ctx, v.after(turnCheck)) {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	return nil
}

func (t turn) try() bool { return t.lock.TryLock() }
func (t turn) pass()     { t.lock.Unlock() }
