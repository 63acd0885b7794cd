package server

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/gateway/tiering"
	"github.com/polylog-broker/polylog/viewlayer/tier"
)

const (
	// outdateLimit is how long a backup waits for the bucket.
	outdateLimit = 15 * time.Second
	// lookPause is the interval at which a node that has seen bucket errors checks the bucket again.
	lookPause = 5 * time.Second
	// A snapshot is overdue after snapshotsMissed intervals, plus snapshotGrace.
	snapshotsMissed = 3
	snapshotGrace   = time.Minute
)

// tierHome identifies the place where this log is served. A copy of the log that is served
// elsewhere only reads the bucket.
func (g *Gateway) tierHome() string {
	if g.node != nil {
		return "the cluster " + g.opts.Config.Cluster.Name
	}
	dir := g.plan.store.Dir
	if absolute, err := filepath.Abs(dir); err == nil {
		dir = absolute
	}
	if real, err := filepath.EvalSymlinks(dir); err == nil {
		dir = real
	}
	return "the directory " + dir
}

// operateTier returns the tiered storage operations for the API, or nil without a bucket.
func (g *Gateway) operateTier(ctx context.Context) *tiering.Node {
	if g.tier == nil {
		return nil
	}
	c, owner := g.opts.Config, g.tier.owner
	n := &tiering.Node{
		Name: c.Node, URL: c.Tier.URL, SnapshotInterval: c.Tier.SnapshotInterval, Owner: owner, Topics: g.views.topics, Now: g.now,
		Bucket: g.tier.opened,
	}
	g.loops.Go(func() {
		<-ctx.Done()
		n.Stop()
	})
	return n
}

// lookAtBucket probes the bucket, so that a node notices a recovery even if it is not the leader or
// has nothing to upload. Errors appear among the node's problems.
func (g *Gateway) lookAtBucket(ctx context.Context) (time.Duration, error) {
	switch owner := g.tier.owner; {
	case owner.Status().Trouble == nil:
	case g.leads():
		_, _ = owner.Confirm(ctx) // Confirm also retries a failed write
	default:
		_ = owner.Look(ctx)
	}
	return lookPause, nil
}

// outdateBackup prevents a broker that is started from a backup from owning the bucket. Call it
// after the backup has taken its snapshot.
func (g *Gateway) outdateBackup(ctx context.Context) {
	if g.tier == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, outdateLimit)
	defer cancel()
	if err := g.tier.owner.OutdateCopies(ctx); err != nil && !errors.Is(err, tier.ErrNotOwner) {
		g.log.Warn("cannot record this backup in the bucket; until the bucket is reachable, a "+
			"broker restored from the backup could take ownership of it", zap.Error(err))
	}
}

func (g *Gateway) describeTier(n *stats.Node) {
	if g.tier == nil {
		return
	}
	n.TierWaiting, n.IsRetired = g.tier.uploader.Waiting(), g.isSealed.Load()
	if err := g.tier.uploader.Failure(); err != nil {
		n.TierProblem = err.Error()
	}
	if err := tiering.DirectFailure(g.store, g.tier.owner); err != nil {
		n.DirectProblem = err.Error()
	}
}

func (g *Gateway) findBucketProblems(l *problemList) {
	if g.tier == nil {
		return
	}
	s := g.tier.owner.Status()
	switch {
	case g.standsDown() != nil:
		l.add("bucket", true, "Another broker has adopted the bucket, so this one is not ready and has stopped its remote links.",
			"Stop this broker. To use it anyway, set tier.ignore_adoption, or stop the other one and run 'polylog tier adopt -replace'.")
	case g.isRetired():
		l.add("bucket", true, "The cluster was retired for a switchover, and serves no clients.",
			"Stop all nodes. To cancel the switchover, run 'polylog tier adopt'.")
	case errors.Is(s.Trouble, tier.ErrNotOwner):
		l.add("bucket", true, fmt.Sprintf("Nothing is uploaded or deleted: %v.", s.Trouble),
			"If no other copy of this broker runs or will run again, run 'polylog tier adopt'.")
	case s.Trouble != nil && !errors.Is(s.Trouble, tier.ErrNoRound):
		l.add("bucket", true, fmt.Sprintf("The bucket cannot be used: %v.", s.Trouble),
			"Check the bucket and the tier.* settings. Until then, records stay on local disks and reads of remote records block.")
	}
	if err := tiering.DirectFailure(g.store, g.tier.owner); err != nil {
		l.add("bucket", false, fmt.Sprintf("Direct topics are written through the log: %v.", err),
			"Every node stores their data until this is fixed. 'polylog tier status' tests each type of bucket request.")
	}
	if err := g.tier.uploader.Failure(); err != nil && s.Trouble == nil {
		l.add("bucket", false, fmt.Sprintf("Records that are due stay on the disks or in packs: %v.", err),
			"Disk usage grows until this is fixed. 'polylog tier status' shows the upload backlog.")
	}
	if !g.leads() {
		return
	}
	if s.SweepFailure != nil && s.Trouble == nil {
		l.add("bucket", false, fmt.Sprintf("The last sweep of the bucket has failed: %v.", s.SweepFailure),
			"Objects of deleted records stay in the bucket until this is fixed. 'polylog tier status' tests each type of bucket request.")
	}
	if s.Missing > 0 {
		l.add("bucket", true, fmt.Sprintf("Objects with live records are missing from the bucket: %d.", s.Missing),
			"'polylog tier check' lists the objects and their topics. Restore them, or run 'polylog tier give-up'.")
	}
	interval, age := g.opts.Config.Tier.SnapshotInterval, time.Since(g.began)
	if !s.SnapshotTime.IsZero() {
		age = min(age, g.now().Sub(s.SnapshotTime))
	}
	if interval > 0 && s.Trouble == nil && age > snapshotsMissed*interval+snapshotGrace {
		l.add("bucket", false, fmt.Sprintf("No snapshot has reached the bucket for %v.", age.Round(time.Second)),
			"Run 'polylog tier snapshot' to see the error. Disaster recovery would lose everything written since the last snapshot.")
	}
}
