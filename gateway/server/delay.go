package server

import (
	"context"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/delay"
)

func (g *Gateway) openDelays() {
	v := g.views
	v.delays = delay.NewScheduler(delay.Options{
		Topics: v.topics, Router: v.router, Now: g.now, After: time.After, Logger: partLogger(g.log, "delays"),
	})
	v.queues.AttachDelayed(v.delays.CountFor)
}

// releaseDelayed is the periodic task that moves due messages to their queues.
func (g *Gateway) releaseDelayed(ctx context.Context) (time.Duration, error) {
	g.views.delays.Await(ctx)
	return 0, g.views.delays.Release(ctx)
}
