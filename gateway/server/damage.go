package server

import (
	"context"
	"fmt"
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
)

// healthOrDamage returns the result of /healthz. Corruption does not make a single node unready,
// because the node still serves all other messages. A cluster member repairs itself, and a restart
// would only interrupt the repair.
func (g *Gateway) healthOrDamage() error {
	if err := g.health(); err != nil || !g.opened.Load() || g.node != nil {
		return err
	}
	if err := g.store.Damage(); err != nil {
		return fmt.Errorf("the log is damaged: %w; stop the broker, copy its data directory and run 'polylog check -repair', or restore a backup", err)
	}
	return nil
}

// viewsError returns why the views could not be opened. If corruption is the cause, a cluster
// member first waits until it has repaired its log or has decided to replace it, and then restarts.
func (g *Gateway) viewsError(ctx context.Context, err error) error {
	switch {
	case !errtype.Is[*logstore.CorruptError](err):
		return err // openViews has named the part that failed
	case g.node == nil:
		return g.openError(g.plan.store.Dir, err)
	}
	for g.store.Stats().DamagedFiles > 0 && ctx.Err() == nil && !g.isOver() {
		time.Sleep(failureStep)
	}
	return &membershipError{err}
}
