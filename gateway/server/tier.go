package server

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/gateway/tiering"
	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/tier"
)

const (
	// Records are offloaded early while a disk's free space is less than earlyMargin above its alarm
	// limit. On a small disk, the margin is 1/earlyShare of its size.
	earlyMargin = 1 << 30
	earlyShare  = 4
	// vouchPause is the interval between checks whether this node must prove that it can read the
	// bucket.
	vouchPause = 500 * time.Millisecond
)

// tieredStorage is the part of a node that moves records to the bucket.
type tieredStorage struct {
	opened   bucket.Bucket
	bucket   *bucket.Metered // forwards its requests to the field opened
	owner    *tier.Owner
	uploader *tier.Uploader
}

// useBucket passes the bucket to the log's options, before the log is opened.
func (g *Gateway) useBucket() error {
	c := g.plan.tier
	if c.URL == "" {
		return nil
	}
	b, err := tiering.Open(c, partLogger(g.log, "tier"))
	if err != nil {
		return err
	}
	g.tier = &tieredStorage{opened: b, bucket: bucket.NewMetered(b)}
	g.plan.store.Bucket = g.tier.bucket
	return nil
}

// openTier starts tiered storage. Call it after openViews.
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
		return nil // the disk does not report its free space either
	}
	margin := min(earlyMargin, size/earlyShare)
	return func() bool {
		capacity := g.fullestDisk()
		return capacity.Free < capacity.Min+margin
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

// bucketTask returns a leader task that makes requests to the bucket. It backs off after failures,
// because each request costs money and a bucket may throttle.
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
