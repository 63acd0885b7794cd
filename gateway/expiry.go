package gateway

import (
	"context"
	"time"
)

// expiry returns the round that expires messages and unused queues while this node leads.
func (g *Gateway) expiry() round {
	expirer := g.views.queues.NewExpirer()
	return g.ifLeading(func(ctx context.Context) (time.Duration, error) {
		pause, err := expirer.Round(ctx)
		if err != nil {
			return 0, err
		}
		return expirer.Rest(ctx, pause), nil
	}, expirer.Reset)
}
