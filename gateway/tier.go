package gateway

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/gateway/internal/tierops"
	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/tier"
)

const (
	// Records leave early while a disk has less than earlyMargin above its alarm, or less than one
	// earlyShare of its size if that is lower.
	earlyMargin = 1 << 30
	earlyShare  = 4
	// vouchPause lies between two looks whether this node must show that it can read the bucket.
	vouchPause = 500 * time.Millisecond
)

// tiering is the part of a node that moves records to the bucket.
type tiering struct {
	opened   bucket.Bucket
	bucket   *bucket.Metered // passes its requests to opened
	owner    *tier.Owner
	uploader *tier.Uploader
}

// useBucket gives the bucket to the log, which is not open yet.
func (g *Gateway) useBucket() error {
	c := g.plan.tier
	if c.URL == "" {
		return nil
	}
	b, err := tierops.Open(c)
	if err != nil {
		return err
	}
	g.tier = &tiering{opened: b, bucket: bucket.NewMetered(b)}
	g.plan.store.Bucket = g.tier.bucket
	return nil
}

// openTier follows openViews.
func (g *Gateway) openTier() {
	t := g.tier
	if t == nil {
		return
	}
	log := partLogger(g.log, "tier")
	t.owner = tier.NewOwner(g.store, tier.OwnerOptions{
		Cluster: g.views.cluster, Keep: g.plan.tier.Keep, Now: g.now, Token: rand.Text, Logger: log,
		Home: g.tierHome(), Restored: g.restoredAt(), SnapshotInterval: g.plan.tier.SnapshotInterval, After: time.After,
	})
	o := tier.UploaderOptions{
		Topics: g.views.topics, Defaults: g.plan.topics, ObjectMin: g.plan.tier.ObjectMin, PackLinger: g.plan.tier.DirectLinger,
		Owner: t.owner, Now: g.now, Pressed: g.diskPressure(), Logger: log, Spawn: func(f func()) { go f() },
	}
	if g.node != nil {
		o.Members = func() (all []tier.Member) {
			for _, m := range g.node.Members() {
				all = append(all, tier.Member{Name: m.Name, Epoch: m.Epoch})
			}
			return all
		}
		o.Nodes = g.liveNodeIDs
	}
	t.uploader = tier.NewUploader(o)
	t.uploader.StartPacking(int(g.plan.tier.DirectMin))
}

func (g *Gateway) liveNodeIDs() (self int32, live []int32) {
	for _, m := range g.node.Live() {
		live = append(live, m.ID)
		if m.Name == g.opts.Config.Node {
			self = m.ID
		}
	}
	return self, live
}

// diskPressure returns a function that reports whether any node's disk nears its alarm.
func (g *Gateway) diskPressure() func() bool {
	size, err := vfs.DiskSize(g.plan.store.Dir)
	if err != nil {
		return nil // the disk does not tell its free space either
	}
	margin := min(earlyMargin, size/earlyShare)
	return func() bool {
		room := g.fullestDisk()
		return room.Free < room.Min+margin
	}
}

func (g *Gateway) upload(ctx context.Context) (time.Duration, error) {
	if g.canLead() {
		return g.tier.uploader.Round(ctx), nil
	}
	return g.tier.uploader.Merge(ctx), nil
}

func (g *Gateway) vouchForBucket(ctx context.Context) (time.Duration, error) {
	err := g.tier.uploader.Vouch(ctx, tier.Member{Name: g.opts.Config.Node, Epoch: g.node.Epoch()})
	if errors.Is(err, tier.ErrNoRound) { // the leader has not written to the bucket yet
		err = nil
	}
	return vouchPause, err
}

// bucketTask is a task of the leader that makes requests to the bucket. The pauses after its
// failures grow, because each request costs money and a bucket may throttle.
func (g *Gateway) bucketTask(name string, round round) task {
	var pause time.Duration
	return task{name, theLeader, func(ctx context.Context) (time.Duration, error) {
		next, err := round(ctx)
		if err == nil || ctx.Err() != nil {
			pause = 0
			return next, nil
		}
		pause = min(max(2*pause, time.Second), sweepMax)
		g.log.Warn(name+" failed; will retry", zap.Error(err), zap.Duration("in", pause))
		return pause, nil
	}}
}
