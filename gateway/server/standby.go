package server

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/gateway/tiering/standby"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// ownerCheckLimit is how long a link waits for the bucket before it dials anyway.
const ownerCheckLimit = 3 * time.Second

var errReplaced = errors.New("another broker has adopted the bucket and replaced this one; " +
	"to use this one anyway, set tier.ignore_adoption, or stop the other and run 'polylog tier adopt -replace'")

// standsDown returns errReplaced if this broker must neither accept clients nor connect to remote
// brokers.
func (g *Gateway) standsDown() error {
	if g.tier != nil && !g.plan.tier.IgnoreAdoption && g.tier.owner.IsReplaced() {
		return errReplaced
	}
	return nil
}

// recheckOwner runs before a link connects, so that a replaced primary consumes no remote message
// after a restart or a network outage.
func (g *Gateway) recheckOwner(ctx context.Context) {
	if g.tier != nil && !g.plan.tier.IgnoreAdoption && !g.tier.owner.IsReplaced() {
		ctx, cancel := context.WithTimeout(ctx, ownerCheckLimit)
		defer cancel()
		g.tier.owner.Recheck(ctx)
	}
}

// promoteStandby prepares a standby's data directory for serving. It does nothing for other
// directories.
func promoteStandby(ctx context.Context, o Options) error {
	store := newPlan(o.Config).store
	if !standby.IsStandby(store.Dir) {
		return nil
	}
	s, err := standby.Promote(ctx, store)
	if errors.Is(err, vfs.ErrLocked) {
		return fmt.Errorf("stop 'polylog tier restore -follow' before you promote its standby: %w", lockedError(store.Dir))
	} else if err != nil {
		return fmt.Errorf("promoting the standby in %s: %w", store.Dir, withDirectoryAdvice(store.Dir, err))
	}
	log := o.Log
	if s != nil {
		dateRestore(log, store.Dir, s.Time)
		log = log.With(zap.Time("snapshot", s.Time), zap.Duration("age", time.Since(s.Time).Round(time.Second)))
	}
	log.Warn("starting from a standby: the broker writes nothing to the bucket and does " +
		"not connect to remote brokers until you run 'polylog tier adopt'")
	return nil
}
