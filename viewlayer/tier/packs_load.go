package tier

import (
	"cmp"
	"context"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
)

// A node may not have the batches of its merges in memory: after a restart, when it merges for
// another node, or when it has too many partitions. Partitions then merge in groups, and a group
// reads each pack once. A group's shards are adjacent, as their blocks are in a pack.

// loadMax bounds the batches of a group, because the node examines no other partition meanwhile.
const loadMax = 192 << 20

// isLoadable reports whether the partition may join a group. A lost pack would abort the group's
// download.
func (p *duePartition) isLoadable() bool {
	return p.remoteRefs != nil && p.remoteRefs.stuck == nil && !p.closed
}

// awaitGroup postpones this round's merges if their batches cannot stay in memory and more
// partitions will soon be due. Otherwise each partition would become due separately, and read the
// packs again.
func (u *Uploader) awaitGroup(merges []*duePartition) (waits bool) {
	least := u.opts.ObjectMin
	isUrgent := func(p *duePartition) bool { return p.least < least || p.bytes >= 2*least }
	if u.pressed || len(merges) == u.merges.own || int64(u.merges.own)*least <= u.store.PackCacheBytes() || slices.ContainsFunc(merges, isUrgent) {
		return false
	}
	for _, p := range merges {
		p.closed = true
	}
	return true
}

// loadGroup loads the batches of the most urgent merge and of its neighbours, and leaves the other
// merges to the next round. The caller calls release after the uploads.
func (u *Uploader) loadGroup(ctx context.Context, due []*duePartition) (release func()) {
	merges := slices.DeleteFunc(slices.Clone(due), func(p *duePartition) bool { return !p.isLoadable() })
	first := u.largest(merges)
	// After a failed round, the uploads would probably fail again, and waste the load.
	if first == nil || u.retryPause > 0 || u.awaitGroup(merges) {
		return func() {}
	}
	slices.SortFunc(merges, func(a, b *duePartition) int { return cmp.Compare(a.shard(), b.shard()) })
	group, loads := u.groupAround(merges, slices.Index(merges, first))
	if release = u.store.LoadPacks(ctx, loads); release == nil {
		return func() {}
	}
	for _, p := range merges {
		p.closed = true
	}
	for i, p := range group {
		p.closed, p.loaded = false, loads[i].Bytes
		if bytes, _ := u.store.DueBytes(ctx, p.shard(), loads[i].Before, p.least); bytes > 0 { // the merge reports errors
			p.before, p.bytes = loads[i].Before, bytes
		}
	}
	return release
}

// groupAround returns the partitions that merge together with one of them. Each gets the same share
// of its due bytes, so that all need the same packs, but at least an object.
func (u *Uploader) groupAround(merges []*duePartition, at int) (group []*duePartition, loads []logstore.PackLoad) {
	capacity := min(u.store.OffloadBytes()/4*3, loadMax) // leave a quarter for the gaps between blocks
	var all float64
	for _, p := range merges {
		all += float64(p.bytes)
	}
	share := float64(capacity) / all
	before := slices.Clone(merges[:at])
	slices.Reverse(before)
	for _, p := range slices.Concat(merges[at:], before) {
		bytes := max(int64(share*float64(p.bytes)), u.opts.ObjectMin)
		if capacity -= min(bytes, p.bytes); capacity < 0 && len(group) > 0 {
			break
		}
		group, loads = append(group, p), append(loads, logstore.PackLoad{Shard: p.shard(), Bytes: bytes, Before: p.before})
	}
	return group, loads
}
