package server

import (
	"context"
	"errors"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// attachReaders registers Kafka groups and MQTT sessions with the queues, as readers of their
// topics.
func (v *views) attachReaders() {
	v.queues.AttachSubscribers(v.sessions.IsSubscribed)
	v.queues.AttachOfflineReaders(v.sessions.CountUnread)
	v.queues.AttachReaders(v.groups.Readers)
	v.queues.AttachReaders(v.sessions.Readers)
	v.topics.AttachSessions(v.sessions.Readers)
	v.queues.AttachReaders(publish.BackReaders(v.topics))
}

// retentionPause returns retention.interval, unless a Kafka client has changed it.
func (g *Gateway) retentionPause() time.Duration {
	if g.kafka != nil {
		return g.kafka.CleanerBackoff()
	}
	return g.plan.retention
}

// fullDiskPause is the maximum interval between retention sweeps while a disk is full.
const fullDiskPause = 5 * time.Second

// isRetentionUrgent reports whether retention should run early because a disk is full, given the
// time of its last run.
func (g *Gateway) isRetentionUrgent(last time.Time) bool {
	return time.Since(last) >= fullDiskPause && g.store.Stats().DiskFull
}

// retention returns the round that removes old records and abandoned topics.
func (g *Gateway) retention() round {
	v, defaults, workers := g.views, g.plan.topics, queue.WorkersOfTopics(g.views.queues)
	swept := g.restoredAt() // this gives the operator one interval in which to raise the retention
	return func(ctx context.Context) (time.Duration, error) {
		if time.Since(swept) >= g.retentionPause() || g.isRetentionUrgent(swept) {
			err := errors.Join(workers.Expire(ctx, g.plan.groups.OffsetsRetention), v.topics.SweepRetention(ctx, defaults))
			if err = errors.Join(err, v.queues.RemoveAbandoned(ctx, defaults, v.groups.Readers)); err != nil {
				return g.retentionPause(), err
			}
			swept = time.Now()
		}
		return min(g.retentionPause()-time.Since(swept), fullDiskPause), nil
	}
}

// spaceForReplays returns the free space of the fullest disk, minus a margin. The margin leaves
// room for the disk alarm, for the next segment, and for deleted records that await the cleaner.
func (g *Gateway) spaceForReplays() int64 {
	disk := g.fullestDisk()
	return disk.Free - 2*(disk.Min+g.plan.store.SegmentBytes)
}

func (g *Gateway) knowsFreeSpace() bool {
	_, err := vfs.DiskSize(g.plan.store.Dir)
	return err == nil
}

func (g *Gateway) fullestDisk() logstore.FreeSpace {
	if g.node != nil {
		return g.node.FullestDisk()
	}
	return g.store.FreeSpace()
}

func (g *Gateway) removeSettled() round {
	settled := g.views.queues.NewSettledSweeper(g.plan.topics, g.plan.retention)
	settled.Undiscovered = func(topics []*topic.Topic) []*topic.Topic {
		return g.views.groups.Undiscovered(topics, g.plan.discovery)
	}
	settled.ReplayWindow = g.plan.replay
	if g.knowsFreeSpace() {
		settled.FreeSpace = g.spaceForReplays
	}
	var hurried time.Time
	var rights uint64
	return func(ctx context.Context) (time.Duration, error) {
		if now := g.views.logins.Table().Generation(); now != rights {
			rights = now
			settled.FindReadersAgain()
		}
		if g.isRetentionUrgent(hurried) {
			settled.MakeRetentionDue()
			hurried = time.Now()
		}
		return settled.Round(ctx)
	}
}
