package tick

import (
	"context"
	"time"
)

// WithGrace returns a child of parent that is cancelled when stopping has been done for the given
// duration. This lets work in progress complete.
func WithGrace(parent, stopping context.Context, grace time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(parent)
	stop := context.AfterFunc(stopping, func() { time.AfterFunc(grace, cancel) })
	return ctx, func() {
		stop()
		cancel()
	}
}
