package gateway

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/quota"
)

const (
	failureStep  = 100 * time.Millisecond // between two looks whether the log has failed
	sweepMin     = 10 * time.Millisecond  // between two rounds of a loop
	sweepMax     = time.Minute
	sweepRetry   = 5 * time.Second // after a round that failed
	bindingsStep = 5 * time.Second // between two looks for bindings that a failed node left behind
)

// maintain starts the loops that do what falls due, each on its own goroutine, so that a long round of one delays no other. They end with ctx. The channel gets the error of
// a log that failed.
func (g *Gateway) maintain(ctx context.Context) (failed <-chan error) {
	c := make(chan error, 1)
	g.loop(ctx, "watching the log", func(context.Context) (time.Duration, error) {
		if err := g.store.Failure(); err != nil {
			select {
			case c <- err:
			default:
			}
		}
		return failureStep, nil
	})
	g.logHungDisk(ctx)
	g.maintainRetention(ctx)
	g.maintainTier(ctx)
	g.loop(ctx, "consumer timeouts", func(ctx context.Context) (time.Duration, error) {
		next, err := g.views.queues.Sweep(ctx)
		if errors.As(err, new(*logstore.UnavailableError)) {
			err = nil // the cluster has logged it, and messages must not wait for sweepRetry
		}
		return min(next, sweepMax), err
	})
	g.loop(ctx, "delayed retries", g.ifLeading(g.views.queues.NewRetrier().Round))
	g.loop(ctx, "moved queues", g.ifLeading(g.views.queues.NewMoveKeeper().Round))
	g.loop(ctx, "expiry", g.expiry())
	g.loop(ctx, "bounding undelivered messages", g.ifLeading(g.views.queues.SweepUndelivered))
	g.loop(ctx, "releasing delayed messages", g.ifLeading(g.releaseDelayed))
	g.loop(ctx, "forgetting deduplication ids", g.ifLeading(g.views.queues.NewIDSweeper().Round))
	// Every node sweeps, because during an upgrade the leader may know nothing of bindings.
	g.loop(ctx, "removing leftover bindings", func(ctx context.Context) (time.Duration, error) {
		return bindingsStep, g.views.router.Sweep(ctx)
	})
	g.loop(ctx, "forgetting offsets of groups", g.ifLeading(func(context.Context) (time.Duration, error) { return g.views.groups.Sweep() }))
	g.loop(ctx, "forgetting producers", g.ifLeading(func(context.Context) (time.Duration, error) { return g.views.producers.Sweep() }))
	if g.kafka != nil {
		g.loop(ctx, "copying committed offsets to __consumer_offsets", g.ifLeading(g.kafka.MirrorOffsets))
		g.loop(ctx, "ending anonymous access to Kafka", g.closeKafkaWhenUsed())
	}
	if g.node != nil {
		g.loop(ctx, "following the quotas", func(context.Context) (time.Duration, error) { return quota.Step, g.views.quotas.Refresh() })
		g.loops.Go(func() { g.mindMembers(ctx) })
		g.loops.Go(func() { g.views.router.Follow(ctx) })
		g.loop(ctx, "following the queue changes of other nodes", func(ctx context.Context) (time.Duration, error) {
			return 0, g.views.queues.Follow(ctx)
		})
	}
	g.loops.Go(func() { g.views.logins.Table().Run(ctx) })
	g.loops.Go(func() { g.tickGroups(ctx) })
	g.loop(ctx, "collecting incidents", g.collectIncidents)
	g.loop(ctx, "looking for problems", g.survey)
	g.maintainMQTT(ctx)
	g.maintainMemory(ctx)
	return c
}

// tickGroups calls the groups' timers when they are due, until ctx ends.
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

// loop calls round until ctx ends, each time after as long as the round before said.
func (g *Gateway) loop(ctx context.Context, name string, round func(ctx context.Context) (next time.Duration, err error)) {
	g.loops.Go(func() {
		t := time.NewTimer(sweepMin)
		defer t.Stop()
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
			if err != nil {
				g.log.Warn(name+" failed and is tried again", zap.Error(err), zap.Duration("in", sweepRetry))
				next = sweepRetry
			}
			t.Reset(max(next, sweepMin))
		}
	})
}
