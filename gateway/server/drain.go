package server

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"go.uber.org/zap"
)

const (
	// drainAfterFailure is how long clients get to disconnect after the log has failed. It is short,
	// because nothing can be confirmed any more.
	drainAfterFailure = time.Second
	// lingering is how long a connection's goroutines may take to exit after it was closed by force.
	lingering = 5 * time.Second
)

// drain disconnects the clients and closes everything. The configuration limits how long that
// takes; ctx does not.
func (g *Gateway) drain(ctx context.Context, failed bool) error {
	began := g.now()
	g.accepting.Store(false)
	g.forgetAddresses()
	if !failed {
		g.handOver(ctx)
	}
	for _, l := range g.listeners {
		l.stop()
	}
	limit, wantsSnapshot := g.plan.drain, !failed && g.takesFinalSnapshots()
	owesSnapshot := wantsSnapshot && !g.tier.owner.Status().NotOwner
	if failed {
		limit = min(limit, drainAfterFailure)
	} else if owesSnapshot {
		limit /= 2 // a slow client must leave time for the upload
	}
	var connections int64
	for _, l := range g.listeners {
		connections += l.own.used.Load()
	}
	ctx, cancel := context.WithTimeoutCause(ctx, limit, errors.New("the broker is stopping and shutdown.timeout has passed"))
	defer cancel()
	go g.cancelWithoutMajority(ctx, cancel)
	g.views.groups.Close() // members that wait for a rebalance would delay the shutdown
	var wg sync.WaitGroup
	for _, f := range g.fronts {
		wg.Go(func() {
			if err := f.Drain(ctx); err != nil {
				g.log.Warn("connections were closed forcibly during shutdown", zap.String("protocol", f.protocol), zap.Duration("after", g.now().Sub(began)), zap.Error(err))
			}
		})
	}
	wg.Wait()
	if owesSnapshot {
		g.takeFinalSnapshot(context.WithoutCancel(ctx), g.plan.drain-g.now().Sub(began))
	} else if wantsSnapshot {
		g.log.Warn("no final snapshot is uploaded, because this broker does not own the bucket, so a standby lacks its data; " +
			"only if no other broker uses the bucket, start this one again and run 'polylog tier adopt'")
	}
	err := g.Close()
	g.log.Info("stopped", zap.Int64("connections", connections), zap.Duration("took", g.now().Sub(began)), zap.Error(err))
	return err
}

// cancelWithoutMajority cancels a drain when the cluster rejects writes. Otherwise connections
// would wait for their requeues until shutdown.timeout, for example on the last node of a cluster
// that is being stopped.
func (g *Gateway) cancelWithoutMajority(ctx context.Context, cancel context.CancelFunc) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(drainAfterFailure):
		}
		if g.store.Available() != nil {
			cancel()
		}
	}
}

// cutConnections closes the connections of all protocols concurrently. Closing one connection may
// block on a hung disk, and the other clients must meanwhile be able to fail over.
func (g *Gateway) cutConnections() {
	closeSessions := sync.OnceFunc(func() {
		if v := g.views; v != nil && v.sessions != nil {
			v.sessions.Close()
		}
	})
	cut, cutNow := context.WithCancel(context.Background())
	cutNow()
	var wg sync.WaitGroup
	for _, f := range g.fronts {
		wg.Go(func() {
			if f.usesSessions {
				closeSessions() // this comes first, so that no MQTT connection keeps waiting for the log
			}
			f.Drain(cut) // its error only reports that connections were closed by force
		})
	}
	closeSessions()
	wg.Wait()
}

// Close stops everything that New and Run started, without notifying clients, and closes the log.
// It returns the error from closing the log.
func (g *Gateway) Close() error {
	g.accepting.Store(false)
	g.stopLoops()
	ctx, cancel := context.WithTimeout(context.Background(), lingering)
	defer cancel()
	g.cutConnections()
	orderly := true
	for _, l := range g.listeners {
		l.stop()
		if err := l.wait(ctx); err != nil {
			orderly = false
			g.log.Warn("some connections did not close during shutdown; closing the log anyway", zap.Error(err))
		}
	}
	g.loops.Wait()
	if v := g.views; v != nil && v.queues != nil && orderly && g.store.Failure() == nil && g.store.Available() == nil && !g.isOver() {
		if err := v.topics.StoreReliances(ctx); err != nil {
			g.log.Warn("cannot record which exchanges and topics are in use; the next start "+
				"may delete those that clients have just begun to use", zap.Error(err))
		}
		if _, err := g.savePublishes(ctx); err != nil {
			g.log.Warn("cannot store the newest routing keys, so their Kafka producers will not be checked", zap.Error(err))
		}
		if err := v.queues.Close(ctx); err != nil {
			g.log.Warn("cannot shut down the queues cleanly; after the next start, waiting messages will be marked as redelivered", zap.Error(err))
		}
		if err := v.epochs.Close(ctx); err != nil {
			g.log.Warn("cannot record the clean shutdown; the next start will begin a new Kafka leader epoch", zap.Error(err))
		}
	}
	var err error
	switch {
	case g.node != nil:
		if orderly {
			stopping := g.opened.Load() && !g.isOver() // A node that restarts keeps its server.
			if err := g.node.Leave(ctx); err != nil {
				g.log.Warn("the other nodes were not told of the shutdown, and will notice it after cluster.gone_after", zap.Error(err))
			}
			if stopping {
				g.node.StepDown(ctx)
			}
		}
		if err = g.node.Close(); err != nil {
			err = fmt.Errorf("closing the log: %w", err)
		}
	case g.store != nil:
		g.disk.Close()
		if err = g.store.Close(); err != nil {
			err = fmt.Errorf("closing the log: %w", err)
		}
	}
	if g.registry.server != nil {
		g.registry.server.Close(ctx)
	}
	if g.admin != nil { // this comes last, so that operators can watch the shutdown
		g.admin.Close(ctx)
	}
	for _, ln := range g.httpSockets() {
		ln.Close() // nothing is lost
	}
	g.releaseCertificates()
	g.audit.Flush()
	return err
}

// forgetAddresses removes the address file, so that no more clients are sent to this broker.
func (g *Gateway) forgetAddresses() {
	if g.opts.AddressesFile == "" {
		return
	}
	if err := os.Remove(g.opts.AddressesFile); err != nil && !errors.Is(err, os.ErrNotExist) {
		g.log.Warn("cannot remove the file that lists the broker's addresses", zap.Error(err))
	}
}
