package server

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/gateway/tiering"
	"github.com/polylog-broker/polylog/viewlayer/tier"
)

// A planned switchover needs a snapshot from after the last confirm. A single node takes one when
// it stops. A cluster's last node has no majority and cannot, so a cluster is retired first.

// retireDrain is how long the clients of a retired node get to finish their requests.
const retireDrain = 5 * time.Second

var (
	errRetired  = errors.New("the cluster was retired for a switchover; to serve clients here again, run 'polylog tier adopt'")
	errResuming = errors.New("the cluster is no longer retired")
)

// takesFinalSnapshots reports whether a clean stop uploads a snapshot, provided that this broker
// owns the bucket.
func (g *Gateway) takesFinalSnapshots() bool {
	return g.node == nil && g.tier != nil && g.plan.tier.SnapshotInterval > 0
}

// takeFinalSnapshot stops the links and uploads a snapshot. Call it after all client connections
// have closed.
func (g *Gateway) takeFinalSnapshot(ctx context.Context, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	g.isSealed.Store(true)
	g.stopLoops()
	g.loops.Wait()
	switch s, err := g.tier.owner.TakeSnapshot(ctx, func(int64, int64) {}); {
	case s != nil: // only the deletion of old snapshots can have failed
		g.log.Info("the final snapshot is in the bucket", zap.Uint64("snapshot", s.Number))
	case !errors.Is(err, tier.ErrNotOwner):
		g.log.Warn("the final snapshot failed, so a standby lacks the newest data; before a switchover, "+
			"check the bucket and shutdown.timeout, then start and stop this broker again", zap.Error(err))
	}
}

func (g *Gateway) isRetired() bool {
	return g.node != nil && g.tier != nil && tiering.IsRetired(g.store)
}

// runLinksUntilRetired must be called before the listeners start. The returned channel is closed
// when a retirement has ended, because the node must then restart its front-ends.
func (g *Gateway) runLinksUntilRetired(ctx context.Context) <-chan struct{} {
	if g.node == nil || g.tier == nil {
		g.loops.Go(func() { g.stats.Links.Run(ctx) })
		return nil
	}
	var running sync.WaitGroup
	serving, stopLinks := context.WithCancel(ctx)
	resumed, wasRetired := make(chan struct{}), g.isRetired()
	if wasRetired {
		g.closeListeners()
	} else {
		running.Go(func() { g.stats.Links.Run(serving) })
	}
	g.loops.Go(func() {
		isRetired := wasRetired || tiering.AwaitRetired(ctx, g.store, true)
		stopLinks()
		running.Wait()
		if !isRetired {
			return
		}
		g.log.Warn("disconnecting all clients", zap.Error(errRetired))
		g.disconnectClients(ctx)
		g.isSealed.Store(true)
		if tiering.AwaitRetired(ctx, g.store, false) {
			close(resumed)
		}
	})
	return resumed
}

func (g *Gateway) closeListeners() {
	for _, l := range g.listeners {
		l.ln.Close() // nothing is lost
	}
}

func (g *Gateway) disconnectClients(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, retireDrain)
	defer cancel()
	g.closeListeners()
	var wg sync.WaitGroup
	for _, f := range g.fronts {
		wg.Go(func() { f.Drain(ctx) }) // its error only reports that connections were closed by force
	}
	wg.Wait()
}

// refusesChange reports whether an HTTP request could write what the final snapshot would lack.
func (g *Gateway) refusesChange(r *http.Request) bool {
	return g.isSealed.Load() && r.Method != http.MethodGet && r.Method != http.MethodHead && !strings.HasPrefix(r.URL.Path, "/api/polylog/tier/")
}

const sealedText = "the broker accepts no changes, because it is stopping or was retired for a switchover"
