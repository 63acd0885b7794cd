package queue

import (
	"context"
	"time"
)

// The interval of poll doubles from pollMin up to pollMax.
const (
	pollMin = time.Millisecond
	pollMax = 50 * time.Millisecond
)

// poll calls done until it reports true, and returns false if the timeout passes first. The error
// is that of ctx.
func (v *View) poll(ctx context.Context, timeout time.Duration, done func() bool) (bool, error) {
	over := v.after(timeout)
	for wait := pollMin; !done(); wait = min(2*wait, pollMax) {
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
