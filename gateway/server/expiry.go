package server

import (
	"context"
	"time"
)

// expiry returns the round that expires messages and unused queues while this node leads.
func (g *Gateway) expiry() round {
	expirer := g.views.queues.NewExpirer()
	expirer.WaitFor(g.views.delays)
	expirer.PauseWhile(func() bool { return g.node != nil && len(g.node.Unreachable()) > 0 })
	return g.ifLeading(func(ctx context.Context) (time.Duration, error) {
		pause, err := expirer.StartRound(ctx, g.loops.Go)
		return expirer.Rest(ctx, pause), err
	}, expirer.Reset)
}

// retries returns the round that requeues the messages whose delayed retry is due.
func (g *Gateway) retries() round {
	retrier := g.views.queues.NewRetrier()
	return func(ctx context.Context) (time.Duration, error) {
		pause, err := retrier.StartRound(ctx, g.loops.Go)
		return retrier.Rest(ctx, pause), err
	}
}
