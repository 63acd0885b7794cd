package queue

import (
	"context"
	"errors"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

// A poll looks at growing intervals between these two.
const (
	pollLeast = time.Millisecond
	pollMost  = 50 * time.Millisecond
)

// poll calls done until it reports true, and returns false if the timeout passes first. The error
// is that of ctx.
func (v *View) poll(ctx context.Context, timeout time.Duration, done func() bool) (bool, error) {
	over := v.after(timeout)
	for wait := pollLeast; !done(); wait = min(2*wait, pollMost) {
		select {
		case <-v.after(wait):
		case <-over:
			return false, nil
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
	return true, nil
}

// watch calls changed for each key under a prefix, at first and when the key changes, until ctx
// ends or the store is closed. A watch that has fallen behind restarts, and reports all keys again.
// It cannot report those that were removed meanwhile, so began, if not nil, is called at each
// start.
func (v *View) watch(ctx context.Context, prefix string, began func(), changed func(logstore.Event)) {
	for err := logstore.ErrWatchLagged; errors.Is(err, logstore.ErrWatchLagged); {
		w := v.store.Watch(prefix)
		if began != nil {
			began()
		}
		var e logstore.Event
		for e, err = w.Next(ctx); err == nil; e, err = w.Next(ctx) {
			changed(e)
		}
		w.Stop()
	}
}
