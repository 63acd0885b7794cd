// Package update implements the views' read-modify-write retry loop.
//
// If a node writes based on stale state, the commit's conditions fail and the loop retries. If it
// rejects a request based on stale state, there is no commit to catch the mistake. Each caller
// therefore chooses when the node catches up with the cluster (see Freshness).
package update

import (
	"context"
	"errors"

	"github.com/polylog-broker/polylog/logstore"
)

// Freshness says when a node of a cluster catches up with the replicated log.
type Freshness struct {
	first     bool
	isRefusal func(error) bool // may be nil
}

var (
	// CatchUpFirst costs a round trip for every update, and so suits the rare ones.
	CatchUpFirst = Freshness{first: true}
	// CallerCaughtUp is for a caller that has caught up, or that refuses nothing by the log's state.
	CallerCaughtUp = Freshness{}
)

// CatchUpToRefuse catches up once before it returns an error that depends on the log's state.
func CatchUpToRefuse(isRefusal func(error) bool) Freshness { return Freshness{isRefusal: isRefusal} }

// Run calls try until its error is not logstore.ErrConflict, or ctx ends.
func Run(ctx context.Context, s *logstore.Store, f Freshness, try func() error) error {
	if f.first {
		if err := (logstore.ReadBarrier{Store: s}).Await(ctx); err != nil {
			return err
		}
	}
	for mayLag := f.isRefusal != nil && s.IsFollowing(); ; {
		switch err := try(); {
		case errors.Is(err, logstore.ErrConflict):
			if err := ctx.Err(); err != nil {
				return err
			}
		case mayLag && f.isRefusal(err):
			mayLag = false
			if err := s.CatchUp(ctx); err != nil {
				return err
			}
		default:
			return err
		}
	}
}
