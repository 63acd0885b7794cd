package tier

import (
	"context"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/object"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
)

// A merge is an ordinary upload of a partition's records that are in packs. The floor then rises
// above their stubs, and the packs are no longer needed. The node that has written the oldest stub
// merges, because it has the batches in memory. The leader stands in for a node that is offline.

// standInAfter is how long a past round's stubs wait before the leader merges them too. Their
// writer may be the only node that cannot reach the bucket.
const standInAfter = sweepInterval / 2

// unmerged is a partition with live records among its stubs.
type unmerged struct {
	end       int64 // of its last stub
	isOverdue bool  // the packs of a past round wait for it
	isOwn     bool  // this node merges it
}

// merges are the partitions with stubs.
type merges struct {
	byShard map[logstore.Shard]*unmerged
	own     int // how many of them this node merges
}

func (u *Uploader) findMerges(ctx context.Context, leads bool) (all merges) {
	marks := slices.DeleteFunc(u.store.PackMarks(), func(m logstore.PackMark) bool { return m.Dead })
	if len(marks) == 0 {
		return all
	}
	all.byShard = map[logstore.Shard]*unmerged{}
	self, live := u.opts.Nodes()
	current := u.opts.Owner.currentRound().packFolder()
	r, _ := u.opts.Owner.loadRound() // the sweep reports a key that cannot be read
	standsIn := leads && u.opts.Now().Sub(r.Swept) >= standInAfter
	for _, mark := range marks {
		m := all.byShard[mark.Shard]
		if m == nil {
			m = &unmerged{isOwn: leads}
			// After an error the leader merges, and reports the error if it has it too.
			_ = u.store.EachPacked(ctx, mark.Shard, func(oldest logstore.RemoteObject) bool {
				if writer := writerOf(oldest.Name); slices.Contains(live, writer) {
					m.isOwn = writer == self
				}
				return false
			})
			all.byShard[mark.Shard] = m
		}
		m.end, m.isOverdue = max(m.end, mark.To), m.isOverdue || mark.Folder != current
	}
	for _, m := range all.byShard {
		if m.isOwn = m.isOwn || standsIn && m.isOverdue; m.isOwn {
			all.own++
		}
	}
	return all
}

// planMerge makes a partition's stubs due if it is time. They wait for an object that is as large
// as their share of the node's memory allows, with room for the packs that come during the upload.
func (u *Uploader) planMerge(ctx context.Context, p *duePartition, all merges) error {
	sh := p.topic.Shards[p.index]
	m := all.byShard[sh]
	worth := min(max(u.store.PackCacheBytes()/int64(2*all.own), u.opts.ObjectMin), object.MaxSize)
	if m.isOverdue || !p.topic.WritesDirect() {
		worth = 1
	}
	before := min(m.end, partition.Held(u.store, sh))
	bytes, err := u.store.DueBytes(ctx, sh, before, worth)
	p.isMerge = true
	if bytes > p.bytes {
		p.before, p.bytes, p.least = before, bytes, min(p.least, worth)
	}
	return err
}
