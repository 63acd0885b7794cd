package server

import (
	"cmp"
	"context"
	"time"

	"github.com/polylog-broker/polylog/gateway/problem"
)

// findOverdueErasure reports that this node has missed the deadline of storage.erase_after.
func (g *Gateway) findOverdueErasure(l *problemList) {
	err := cmp.Or(g.store.ErasureOverdue(), g.views.buried.Overdue())
	if err == nil && g.node != nil {
		err = g.node.ErasureOverdue()
	}
	if err != nil {
		l.report("erasure", problem.Facts{Detail: err.Error()})
	}
}

// orphanSearches is how many times per storage.erase_after the leader searches the delayed records.
// That leaves most of the period for the log to erase them.
const orphanSearches = 12

// removeDelayedOrphans deletes the delayed Kafka records of deleted topics. They are found by
// measuring the delayed messages, which happens only for a storage quota or for erasure.
func (g *Gateway) removeDelayedOrphans() round {
	delayed, period := g.views.delayed, g.plan.store.EraseAfter/orphanSearches
	if period <= 0 {
		return every(problemStep, delayed.DeleteOrphans)
	}
	var searched time.Time
	return every(min(problemStep, period), func(ctx context.Context) error {
		if time.Since(searched) >= period {
			searched = time.Now()
			delayed.Bytes(ctx, "") // finds the orphans of all vhosts
		}
		return delayed.DeleteOrphans(ctx)
	})
}
