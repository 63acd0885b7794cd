package tier

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/object"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
)

// A merge is an ordinary upload of a partition's records that are in packs. The local start offset
// then moves past their remote references, and the packs are no longer needed. The node that has
// written the oldest remote reference merges, because it has the batches in memory. The leader
// merges instead if that node is offline, or if the disks are filling up.

// standInAfter is how long a past round's remote references wait before the leader merges them too.
// Their writer may be the only node that cannot reach the bucket.
const standInAfter = sweepInterval / 2

// stuckPause is the pause between two merges of a partition with a pack that cannot be read.
const stuckPause = 5 * time.Second

// unmerged is a partition with live records among its remote references.
type unmerged struct {
	logstore.Range       // from the first of those records to the end of the last remote reference
	writer         int32 // the node that wrote the oldest remote reference, or 0
	isOverdue      bool  // a past round's packs cannot be deleted until it is merged
	isOwn          bool  // this node merges it

	// This is set if the last merge could not read a pack, which must not slow down other partitions.
	stuck   error
	stuckAt time.Time
}

type merges struct {
	byShard map[logstore.Shard]*unmerged
	own     int // how many of the partitions this node merges
}

// failure returns why one of the node's partitions is stuck, or nil.
func (all merges) failure() error {
	for _, m := range all.byShard {
		if m.isOwn && m.stuck != nil {
			return m.stuck
		}
	}
	return nil
}

// findUnmerged reads keys only.
func (u *Uploader) findUnmerged() map[logstore.Shard]*unmerged {
	all, current := map[logstore.Shard]*unmerged{}, u.opts.Owner.currentRound().packFolder()
	for _, mark := range u.store.PackMarks() {
		first, err := u.store.NextLive(mark.Shard, max(mark.From, u.store.Floor(mark.Shard)))
		if err != nil || first >= mark.To {
			continue
		}
		m := cmp.Or(all[mark.Shard], &unmerged{Range: logstore.Range{From: first}})
		m.From, m.To, m.isOverdue = min(m.From, first), max(m.To, mark.To), m.isOverdue || mark.Folder != current
		all[mark.Shard] = m
	}
	return all
}

// findMerges brings u.merges up to date. It reads a remote reference only where the oldest record
// has changed.
func (u *Uploader) findMerges(ctx context.Context) {
	before := u.merges.byShard
	u.merges = merges{byShard: u.findUnmerged()}
	if len(u.merges.byShard) == 0 {
		return
	}
	self, live := u.opts.Nodes()
	r, _ := u.opts.Owner.loadRound() // the sweep reports a key that cannot be read
	isLate, isPressed := u.opts.Now().Sub(r.Swept) >= standInAfter, u.isPressed()
	for sh, m := range u.merges.byShard {
		if known := before[sh]; known != nil {
			m.stuck, m.stuckAt = known.stuck, known.stuckAt
			if known.From == m.From {
				m.writer = known.writer
			}
		}
		if m.writer == 0 && len(live) > 0 {
			// After an error the leader merges instead, and reports the error if it gets it too.
			_ = u.store.EachPacked(ctx, sh, func(oldest logstore.RemoteObject) bool {
				m.writer = writerOf(oldest.Name)
				return false
			})
		}
		isLive := slices.Contains(live, m.writer)
		m.isOwn = isLive && m.writer == self || u.leads && (!isLive || isLate && m.isOverdue || isPressed && u.fillsDisk(ctx, sh))
		if m.isOwn {
			u.merges.own++
		}
	}
}

// fillsDisk reports whether a partition has enough local bytes for an object.
func (u *Uploader) fillsDisk(ctx context.Context, sh logstore.Shard) bool {
	bytes, _ := u.store.LocalSize(ctx, sh) // its writer reports errors
	return bytes >= u.opts.ObjectMin
}

// isOfPack reports whether an upload has failed because it could not read a pack.
func (u *Uploader) isOfPack(err error) bool {
	failed, is := errors.AsType[*logstore.BucketError](err)
	return is && packRound(u.opts.Owner.opts.Cluster, failed.Object) > 0
}

// noteStuck records that a merge could not read a pack.
func (u *Uploader) noteStuck(p *duePartition, err error) {
	if p.remoteRefs.stuck == nil {
		u.log.Warnf("packs cannot be merged: %v", p.wrap(err))
	}
	p.remoteRefs.stuck, p.remoteRefs.stuckAt = p.wrap(err), u.opts.Now()
}

// planMerge marks a partition's remote references as due when it is time to merge them. They wait
// until they fill an object as large as their share of the node's memory allows, leaving space for
// packs that arrive during the upload.
func (u *Uploader) planMerge(ctx context.Context, p *duePartition) error {
	sh, m := p.topic.Shards[p.index], p.remoteRefs
	worth := min(max(u.store.PackCacheBytes()/int64(2*u.merges.own), u.opts.ObjectMin), object.MaxSize)
	if m.isOverdue || m.stuck != nil || !p.topic.WritesDirect() {
		worth = 1
	}
	before := min(m.To, partition.Held(u.store, sh))
	bytes, err := u.store.DueBytes(ctx, sh, before, worth)
	p.closed = m.stuck != nil && u.opts.Now().Sub(m.stuckAt).Abs() < stuckPause
	if bytes > p.bytes {
		p.before, p.bytes, p.least = before, bytes, min(p.least, worth)
	}
	return err
}
