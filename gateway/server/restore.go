package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/cluster"
	"github.com/polylog-broker/polylog/gateway/links"
	"github.com/polylog-broker/polylog/gateway/tiering"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/restored"
	"github.com/polylog-broker/polylog/viewlayer/delay"
	"github.com/polylog-broker/polylog/viewlayer/epoch"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/producer"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/session"
	"github.com/polylog-broker/polylog/viewlayer/tier"
	"github.com/polylog-broker/polylog/viewlayer/topic"
	"github.com/polylog-broker/polylog/viewlayer/transaction"
)

// A restore rolls the log back, while clients remember later events. The first start after a
// restore records a restore event in the log, before it opens the views or creates a cluster. The
// other nodes therefore copy the complete result, and no client sees a partial one
// (docs/internals/cluster.md#the-restore-event).

// restoredKey holds the time of the last restore event, in Unix milliseconds.
const restoredKey = "gateway/restored"

const (
	// Consumer groups get this long to rejoin before their committed offsets can expire.
	offsetsGraceAfterStart   = 10 * time.Minute
	offsetsGraceAfterRestore = 24 * time.Hour

	unpreparedAdvice = "the log was restored, but running clients are not told: " +
		"restart Kafka clients, and expect repeated messages without the redelivered flag"
)

// recordRestoreBeforeJoining is like recordRestore, for a cluster node whose log is not open yet.
func (g *Gateway) recordRestoreBeforeJoining(ctx context.Context, o logstore.Options) error {
	if !restored.IsPending(o.Dir) {
		return nil
	}
	s, err := logstore.Open(o)
	if err != nil { // the join reports this error too, or replaces the log
		g.log.Warn(unpreparedAdvice, zap.Error(err))
		return nil
	}
	if !cluster.IsAttached(s) { // an attached log catches up from its cluster, and has lost nothing
		err = g.recordRestore(ctx, s)
	}
	return errors.Join(err, s.Close())
}

// recordRestore writes the restore event, if the data directory is marked for one. After a crash
// the next start writes it again.
func (g *Gateway) recordRestore(ctx context.Context, s *logstore.Store) error {
	dir := g.plan.store.Dir
	if _, hasServed := s.Get(clusterKey); !hasServed || !restored.IsPending(dir) {
		return nil
	}
	// The original may still run, and its links would lose messages to those of this copy.
	if len(g.opts.Config.Remotes) > 0 || links.NamesRemote(s) {
		if err := tier.RequireAdoption(ctx, s); err != nil {
			return fmt.Errorf("recording the restore: %w", err)
		}
		g.log.Warn("the log was restored, so links do not connect to remote brokers until you run 'polylog tier adopt'")
	}
	topics := topic.Open(topic.Options{Store: s, Now: g.now, NewID: randomID})
	if err := epoch.SkipOffsets(ctx, topics, 0); err != nil { // even if this start records no event
		return fmt.Errorf("completing an interrupted restore: %w", err)
	}
	// A retired cluster has lost no subscription, because it accepted none after its snapshot.
	resubscribe := restored.WantsResubscribe(dir) && !tiering.IsRetired(s)
	if err := tiering.EndRetirement(ctx, s); err != nil {
		g.log.Warn("a restored cluster serves no clients until you run 'polylog tier adopt'", zap.Error(err))
	}
	gap := g.offsetGap()
	switch err := g.writeRestoreEvent(ctx, topics, gap, resubscribe); {
	case errtype.Is[*logstore.DiskFullError](err): // only consumers can free space, so the node must start
		g.log.Warn(unpreparedAdvice, zap.Error(err))
		if err := epoch.SkipOffsets(ctx, topics, 0); err != nil { // an unfinished gap would count as messages
			return fmt.Errorf("recording the restore: %w; free some disk space", err)
		}
		return restored.MarkRecorded(dir) // a later event would hit clients that have lost nothing
	case err != nil:
		return fmt.Errorf("recording the restore: %w", err)
	}
	g.log.Info("the log was restored: waiting messages are flagged as redelivered, open transactions are aborted, "+
		"and a new leader epoch begins", zap.Int64("offset_gap", gap), zap.Bool("mqtt_resubscribe", resubscribe))
	return restored.MarkRecorded(dir)
}

// dateRestore records the time of a restored directory's data, from which the offset gap is
// derived.
func dateRestore(log *zap.Logger, dir string, taken time.Time) {
	if err := restored.Date(dir, taken); err != nil {
		log.Warn("cannot note the age of the restored data; if clients have used an earlier restore of it, reset their offsets", zap.Error(err))
	}
}

// offsetGap returns how many offsets the restore skips in each partition.
func (g *Gateway) offsetGap() int64 {
	c := g.plan.restore
	if c.OffsetGap == 0 || c.ReconnectWindow == 0 { // a ReconnectWindow of 0 declares that nothing was lost
		return 0
	}
	return restored.Gap(c.OffsetGap, g.now().Sub(restored.DataTime(g.plan.store.Dir)))
}

func (g *Gateway) writeRestoreEvent(ctx context.Context, topics *topic.Catalog, gap int64, resubscribe bool) error {
	s := topics.Store()
	producers, err := producer.New(producer.Options{Store: s, Now: g.now})
	if err != nil {
		return err
	}
	transactions := transaction.New(transaction.Options{Store: s, Topics: topics, Producers: producers, Now: g.now, NewID: randomText})
	now := g.now()
	_, err = s.Commit(ctx, logstore.Txn{Do: []logstore.Op{logstore.Put(restoredKey, strconv.AppendInt(nil, now.UnixMilli(), 10))}})
	if err == nil {
		err = transactions.NoteRestore(ctx)
	}
	if err == nil { // this must come last, or an old transaction could skip its lost records and commit
		err = producer.NoteRestore(ctx, s)
	}
	if err == nil {
		err = epoch.NoteRestore(ctx, topics, g.epochClock(s, now))
	}
	if err == nil {
		err = group.NoteRestore(ctx, topics, now)
	}
	if err == nil {
		err = delay.NoteRestore(ctx, s, now)
	}
	if err == nil {
		err = queue.NoteRestore(ctx, topics)
	}
	if err == nil {
		err = session.NoteRestore(ctx, s, resubscribe)
	}
	if err == nil {
		err = epoch.SkipOffsets(ctx, topics, gap)
	}
	return cmp.Or(s.Sync(ctx), err)
}

// epochClock returns the time from which the new leader epoch is derived. A cluster adds its
// generation to the stored epoch, so a single node that replaces a cluster must begin above that.
func (g *Gateway) epochClock(s *logstore.Store, now time.Time) time.Time {
	if g.opts.peer != nil {
		return now
	}
	return now.Add(time.Duration(cluster.LastGeneration(s)) * time.Second)
}

// restoredAt returns the time of the last restore event, or the zero time.
func (g *Gateway) restoredAt() time.Time {
	value, _ := g.store.Get(restoredKey)
	millis, err := strconv.ParseInt(string(value), 10, 64)
	if err != nil {
		return time.Time{}
	}
	return time.UnixMilli(min(millis, time.Now().UnixMilli())) // the clock of the node that wrote the event may have been ahead
}

func (g *Gateway) restorePoint() epoch.RestorePoint {
	return g.views.epochs.RestorePoint(g.restoredAt(), g.plan.restore.ReconnectWindow)
}

// publishDelay returns how long publishers are blocked, starting with this node's first publish.
func (g *Gateway) publishDelay() time.Duration {
	delay := g.plan.restore.PublishDelay
	if delay == 0 || !g.restorePoint().IsRecent(g.now()) {
		return 0
	}
	g.log.Info("publishers are blocked while consumers reconnect after the restore", zap.Duration("restore.publish_delay", delay))
	return delay
}

// offsetsGrace returns how long group.offsets_retention is suspended after the start, because no
// group could commit while the broker was down.
func (g *Gateway) offsetsGrace() time.Duration {
	grace := max(offsetsGraceAfterStart, time.Until(g.restoredAt().Add(offsetsGraceAfterRestore)))
	return min(grace, cmp.Or(g.opts.Config.Group.Offsets, grace))
}

// sweepGroups returns the round that expires committed offsets.
func (g *Gateway) sweepGroups() round {
	begins := time.Now().Add(g.offsetsGrace())
	return func(context.Context) (time.Duration, error) {
		if wait := time.Until(begins); wait > 0 {
			next, err := g.views.groups.SweepWithoutRetention()
			return min(next, wait), err
		}
		return g.views.groups.Sweep()
	}
}
