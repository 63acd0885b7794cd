package server

import (
	"context"
	"math"

	"github.com/polylog-broker/polylog/gateway/problem"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
	"github.com/polylog-broker/polylog/viewlayer/vhostquota"
)

// A reader is reported once its records take a third as much space as is left. That is a quarter of
// the way to blocked publishers. The minimum spares the readers that keep up when something else
// has filled the disk.
const (
	heldShare = 3
	heldMin   = 1 << 20
)

// findSpaceHolders reports the readers whose unread records are about to fill a disk or a quota.
func (g *Gateway) findSpaceHolders(ctx context.Context, l *problemList, all []*topic.Topic) {
	type holder struct {
		vhost string
		topic.Reader
	}
	held, onDisk, stored := map[holder]int64{}, int64(math.MaxInt64), g.store.Stats().SegmentBytes
	if disk := g.fullestDisk(); g.knowsFreeSpace() {
		onDisk = disk.Free - disk.Min
	}
	threshold := func(vhost string) int64 {
		left := onDisk
		if most, isSet := g.quotaOf(vhost).Limit(vhostquota.Bytes); isSet {
			left = min(left, most-g.quotaOf(vhost).Used(vhostquota.Bytes))
		}
		return max(left/heldShare, heldMin)
	}
	for _, t := range all {
		if t.AckPolicy != topic.UntilRead || stored < threshold(t.Namespace) {
			continue
		}
		readers, _ := queue.HoldingsOf(g.views.queues).Of(ctx, t) // the sweep of settled records reports the error
		for _, kept := range readers {
			if !kept.Reader.GivesWay || !t.HasReaderMark() {
				held[holder{t.Namespace, kept.Reader}] += kept.Bytes
			}
		}
	}
	for h, bytes := range held {
		if bytes >= threshold(h.vhost) {
			kind := "group-holds-space"
			switch h.Kind {
			case topic.MQTTSession:
				kind = "session-holds-space"
			case topic.Import:
				kind = "import-holds-space"
			}
			l.report(kind, problem.Facts{Vhost: h.vhost, Name: h.Name, Detail: roughSize(bytes)})
		}
	}
}
