package server

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/cluster"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// anewPause is how long a node waits after a failed start.
const anewPause = time.Second

// Serve runs a broker until ctx ends. A cluster node drops its connections and restarts when it has
// expired, can no longer follow the replicated log, or could not write to its disk. If its NATS
// server cannot be stopped, Serve fails without closing the node, and the process must exit.
func Serve(ctx context.Context, o Options) error {
	release, err := o.claimOldVolume()
	if err != nil {
		return startError(err)
	}
	defer release()
	if err := checkNotAboveALog(o.Config.Data, o.Log); err != nil {
		return startError(err)
	}
	o.served = new(atomic.Bool)
	if !o.Config.Clustered() {
		if err := o.checkNoOldPeers(); err != nil {
			return startError(err)
		}
		g, err := New(ctx, o)
		if err != nil && ctx.Err() != nil && (errors.Is(err, ctx.Err()) || errors.Is(err, context.Cause(ctx))) {
			o.Log.Info("stopped during startup", zap.String("cause", context.Cause(ctx).Error()), zap.Error(err))
			return nil
		} else if err != nil {
			return startError(err)
		}
		return g.Run(ctx)
	}
	if err := promoteStandby(ctx, o); err != nil {
		return startError(err)
	}
	if o.Config, err = withClusterSecret(o.Config); err != nil {
		return startError(err)
	}
	if o.certs, err = openCertificates(o.Config, o.Log); err != nil {
		return startError(err)
	}
	defer o.certs.close()
	defer o.limitSystemdsWait()()
	for {
		err := serveWithPeer(ctx, o)
		if o.fault = faultToRestartAfter(err); o.fault == nil {
			return err
		}
		if !pauseAfter(ctx, o.Log, err) {
			return nil
		}
	}
}

// faultToRestartAfter returns the fault in err, or nil if this process must not start another peer.
func faultToRestartAfter(err error) error {
	if fault, is := errors.AsType[*cluster.FaultError](err); is && !errors.Is(err, cluster.ErrServerHangs) {
		return fault
	}
	return nil
}

func startError(err error) error { return fmt.Errorf("the broker could not start: %w", err) }

// serveWithPeer runs a node for the lifetime of one embedded NATS server.
func serveWithPeer(ctx context.Context, o Options) (err error) {
	if o.peer, err = startPeer(o); err != nil {
		return errors.Join(startError(err), o.fault) // after a fault, the disk may be full again
	}
	ended := make(chan error, 1)
	go func() { ended <- runNode(ctx, o) }()
	select {
	case err = <-ended:
	case err = <-o.peer.Abandoned():
	}
	return err
}

// runNode runs the node, restarts it whenever its membership ends, and finally closes o.peer.
func runNode(ctx context.Context, o Options) (err error) {
	defer func() {
		if stuck := o.peer.Close(); stuck != nil { // no other peer can start in this process
			err = stuck
		}
	}()
	for {
		awaitsCapacity := o.peer.Fault() != nil
		g, err := New(ctx, o)
		switch {
		case err == nil:
			o.fault = nil
			if err := g.Run(ctx); !errtype.Is[*membershipError](err) || ctx.Err() != nil {
				return err
			}
			continue
		case ctx.Err() != nil:
			return nil // the node was stopped while it waited for the other nodes
		case awaitsCapacity:
			return err
		case vfs.IsNoSpace(err):
			o.fault = &cluster.FaultError{Reason: err.Error()}
		case o.peer.Fault() == nil && !isTemporary(err):
			return startError(err)
		}
		if !pauseAfter(ctx, o.Log, err) {
			return nil
		}
	}
}

// isTemporary reports whether a start failed because of the other nodes or the network, so that
// another attempt can succeed.
func isTemporary(err error) bool {
	return errors.Is(err, cluster.ErrGone) || errtype.Is[*cluster.BehindError](err) ||
		errtype.Is[*logstore.UnavailableError](err) || errtype.Is[*membershipError](err)
}

// pauseAfter logs why a node restarts, and waits briefly. It returns false if ctx ends.
func pauseAfter(ctx context.Context, log *zap.Logger, why error) bool {
	log.Error("restarting", zap.Error(why))
	select {
	case <-ctx.Done():
		return false
	case <-time.After(anewPause):
		return true
	}
}

// fault returns an error while this node is out of its cluster because it cannot write to its disk.
func (g *Gateway) fault() error {
	if g.opts.peer == nil {
		return nil
	}
	if err := g.opts.peer.Fault(); err != nil {
		return fmt.Errorf("%w; the node will restart when the disk accepts writes, or exit if NATS cannot be stopped", err)
	}
	if g.opts.fault != nil && !g.opened.Load() {
		return fmt.Errorf("starting again after a fault: %w", g.opts.fault)
	}
	return nil
}

// readyOrStarting is like ready, for /readyz. Until this process has been ready once, the reason
// begins with "starting:", which makes the image's health check wait.
func (g *Gateway) readyOrStarting() error {
	isStarting := !g.opened.Load() || g.settling.Load() // read first, because the start may end meanwhile
	err := g.ready()
	switch served := g.opts.served; {
	case served == nil:
	case err == nil:
		served.Store(true)
	case !served.Load() && isStarting:
		return fmt.Errorf("starting: %w", err)
	}
	return err
}
