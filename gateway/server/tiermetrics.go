package server

import (
	"time"

	"github.com/polylog-broker/polylog/gateway/metrics"
)

// tierMetrics returns the tiered storage metrics, or nil without a bucket. It makes no request to
// the bucket.
func (g *Gateway) tierMetrics() *metrics.Tier {
	t := g.tier
	if t == nil {
		return nil
	}
	status, totals := t.owner.Status(), t.owner.Totals()
	m := &metrics.Tier{
		Requests: t.bucket.Stats(), Reads: g.store.RemoteStats(), Packs: g.store.PackStats(), Written: g.views.topics.Written(),
		Objects: int64(totals.Live), Bytes: totals.Size,
		WaitingBytes: t.uploader.Waiting(), Blocked: t.uploader.Failure() != nil,
		MissingObjects: int64(status.Missing), NotOwner: status.NotOwner,
		Snapshots: g.plan.tier.SnapshotInterval > 0, SnapshotAge: time.Since(g.began),
	}
	if !status.SnapshotTime.IsZero() {
		m.SnapshotAge = g.now().Sub(status.SnapshotTime)
	}
	return m
}
