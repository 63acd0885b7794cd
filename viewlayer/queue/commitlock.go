package queue

import (
	"context"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/internal/waitlock"
)

// commitLock is a mutex that may be held during a commit. If the cluster has no quorum, lock
// returns a *logstore.UnavailableError instead of blocking.
type commitLock struct{ mu waitlock.Lock }

func newCommitLock() commitLock { return commitLock{waitlock.New()} }

// majorityCheck is how often a waiter checks that there is a majority.
const majorityCheck = 100 * time.Millisecond

func (t commitLock) lock(ctx context.Context, v *View) error {
	if !v.clustered {
		t.mu.Lock()
		return nil
	}
	if t.tryLock() {
		return nil
	}
	if err := v.store.Available(); err != nil {
		return err
	}
	return t.mu.LockWhile(ctx, func() <-chan time.Time { return v.after(majorityCheck) }, v.store.Available)
}

func (t commitLock) tryLock() bool { return t.mu.TryLock() }
func (t commitLock) unlock()       { t.mu.Unlock() }
