package bucket

import (
	"context"
	"errors"
	"sync"
	"time"
)

var errStalled = errors.New("the transfer has stalled")

// Transfer is a context that times out only when its requests stop making progress. With a fixed
// deadline, a large transfer on a slow network would restart forever.
type Transfer struct {
	context.Context
	cancel context.CancelCauseFunc
	limit  time.Duration

	mu    sync.Mutex
	timer *time.Timer
	first time.Time // zero until bytes have moved
	last  time.Time // when bytes last moved, or the transfer began
}

type transferKey struct{}

// UntilStalled returns a context that ends, with context.DeadlineExceeded, once its requests have
// made no progress for the given duration. The caller must call End.
func UntilStalled(ctx context.Context, limit time.Duration) *Transfer {
	t := &Transfer{limit: limit, last: time.Now()}
	t.Context, t.cancel = context.WithCancelCause(ctx)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer = time.AfterFunc(limit, t.check)
	return t
}

func (t *Transfer) check() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if left := t.limit - time.Since(t.last); left <= 0 {
		t.cancel(errStalled)
	} else if t.Context.Err() == nil {
		t.timer.Reset(left)
	}
}

// End releases the context.
func (t *Transfer) End() {
	t.cancel(nil)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer.Stop()
}

// Err implements context.Context.
func (t *Transfer) Err() error {
	err := t.Context.Err()
	if err != nil && errors.Is(context.Cause(t.Context), errStalled) {
		return context.DeadlineExceeded
	}
	return err
}

// Value implements context.Context.
func (t *Transfer) Value(key any) any {
	if key == (transferKey{}) {
		return t
	}
	return t.Context.Value(key)
}

// Times returns the time between the first and the latest progress, and the time since the latest
// progress.
func (t *Transfer) Times() (moving, silent time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.first.IsZero() {
		moving = t.last.Sub(t.first)
	}
	return moving, time.Since(t.last)
}

// Moved is called by a Bucket whenever a request has sent or received some of its bytes.
func Moved(ctx context.Context) {
	t, is := ctx.Value(transferKey{}).(*Transfer)
	if !is {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.last = time.Now()
	if t.first.IsZero() {
		t.first = t.last
	}
}
