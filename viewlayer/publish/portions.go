package publish

import (
	"context"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
)

const (
	// portionBytes bounds the batches of a transaction in a cluster. A node writes a transaction of up
	// to 1 MiB once, and a larger one twice.
	portionBytes = 1<<20 - 16<<10
	// portionsAtOnce is the number of parallel commits, enough for a request of appendBytes.
	portionsAtOnce = 16
)

// appendInPortions is like appendTogether, but in a cluster it splits a large request into parallel
// transactions.
func (a *Appender) appendInPortions(ctx context.Context, batches []*Produced) (seq uint64) {
	if len(batches) == 1 || !a.Store.IsFollowing() {
		return a.appendTogether(ctx, batches)
	}
	all := portions(batches)
	seqs := make([]uint64, len(all))
	logstore.InParallel(nil, portionsAtOnce, len(all), func(i int) { seqs[i] = a.appendTogether(ctx, all[i]) })
	return slices.Max(seqs)
}

// portions splits batches into groups of up to portionBytes that can be committed in any order. It
// returns a single group if two batches share a shard, or if a batch is transactional, because
// parallel commits would conflict on the Kafka transaction's state.
func portions(batches []*Produced) (all [][]*Produced) {
	from, size, shards := 0, 0, make(map[logstore.Shard]bool, len(batches))
	for i, p := range batches {
		if shards[p.Shard] || p.Batch.Transactional() {
			return [][]*Produced{batches}
		}
		shards[p.Shard] = true
		if p.packed.Has(p.Batch) {
			continue // a remote reference is small
		}
		if size += p.Batch.Len(); size > portionBytes && i > from {
			all, from, size = append(all, batches[from:i]), i, p.Batch.Len()
		}
	}
	return append(all, batches[from:])
}
