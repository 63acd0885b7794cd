package gateway

import (
	"time"

	"github.com/polylog-broker/polylog/gateway/metrics"
)

// tierMetrics returns nil for a node without a bucket. It makes no request.
func (g *Gateway) tierMetrics() *metrics.Tier {
	t := g.tier
	if t == nil {
		return nil
	}
	status := t.owner.Status()
	m := &metrics.Tier{
		Requests: t.bucket.Stats(), Reads: g.store.RemoteStats(),
		WaitingBytes: t.uploader.Waiting(), Blocked: t.uploader.Failure() != nil,
		MissingObjects: int64(status.Missing), NotOwner: status.NotOwner,
		Snapshots: g.plan.tier.SnapshotInterval > 0, SnapshotAge: time.Since(g.began),
	}
	if !status.SnapshotTime.IsZero() {
		m.SnapshotAge = g.now().Sub(status.SnapshotTime)
	}
	for _, o := range g.store.AllObjects() {
		if !o.Dead {
			m.Objects, m.Bytes = m.Objects+1, m.Bytes+o.Size
		}
	}
	return m
}
