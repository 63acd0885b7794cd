package server

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/internal/loglimit"
	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/logstore"
)

const (
	failureStep = 100 * time.Millisecond // interval between checks for a failed log
	sweepMin    = 10 * time.Millisecond  // minimum interval between two runs of a task
	sweepMax    = time.Minute
	sweepRetry  = 5 * time.Second // maximum delay after a failed run, and the interval between its warnings
)

// maintain starts the periodic tasks and the watchers, which stop when ctx ends. Each has its own
// goroutine, so that a slow one delays no other. If the log fails, its error is sent on the
// channel.
func (g *Gateway) maintain(ctx context.Context) <-chan error {
	failed := make(chan error, 1)
	for _, t := range g.tasks(failed) {
		switch {
		case t.runsOn == theLeader:
			g.loop(ctx, t.name, g.ifLeading(t.round, nil))
		case t.runsOn == everyNode || g.node != nil:
			g.loop(ctx, t.name, t.round)
		}
	}
	if g.node != nil {
		g.loops.Go(func() { g.mindMembers(ctx) })
		g.loops.Go(func() { g.views.router.Follow(ctx) })
	}
	g.loops.Go(func() { g.views.logins.Table().Run(ctx) })
	g.loops.Go(func() { g.tickGroups(ctx) })
	return failed
}

func (g *Gateway) watchLog(failed chan<- error) round {
	return func(ctx context.Context) (time.Duration, error) {
		changed := g.store.Changed()
		if err := g.store.Failure(); err != nil {
			select {
			case failed <- err:
			default:
			}
		}
		select {
		case <-ctx.Done():
		case <-changed:
		}
		return failureStep, nil
	}
}

func (g *Gateway) sweepQueues(ctx context.Context) (time.Duration, error) {
	next, err := g.views.queues.Sweep(ctx)
	if errtype.Is[*logstore.UnavailableError](err) {
		err = nil // the cluster has already logged the error
	}
	return min(next, sweepMax), err
}

// tickGroups runs the consumer groups' timers when they are due, until ctx ends.
func (g *Gateway) tickGroups(ctx context.Context) {
	t := time.NewTimer(0)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		case <-g.views.wake:
		}
		next := g.views.groups.Tick(g.now())
		if next.IsZero() {
			t.Stop()
			continue
		}
		t.Reset(max(next.Sub(g.now()), 0))
	}
}

// loop calls round repeatedly until ctx ends. Each call returns the delay before the next one.
func (g *Gateway) loop(ctx context.Context, name string, round round) {
	ctx = g.asTask(ctx, name)
	g.loops.Go(func() {
		t := time.NewTimer(sweepMin)
		defer t.Stop()
		var warnings loglimit.Limiter
		for {
			select {
			case <-ctx.Done():
				return
			case <-t.C:
			}
			next, err := round(ctx)
			if ctx.Err() != nil {
				return
			}
			if err != nil && (next <= 0 || next > sweepRetry) {
				next = sweepRetry
			}
			if err != nil && warnings.Due(time.Now(), sweepRetry) {
				g.log.Warn(name+" failed; will retry", zap.Error(err))
			}
			t.Reset(max(tick.Pause(next), sweepMin))
		}
	})
}
