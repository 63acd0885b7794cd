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
	// portionsAtOnce is enough for appendBytes.
	portionsAtOnce = 16
)

// appendInPortions is appendTogether. In a cluster it commits large requests in several
// transactions at the same time.
func (a *Appender) appendInPortions(ctx context.Context, batches []*Produced) (seq uint64) {
	if len(batches) == 1 || !a.Store.IsFollowing() {
		return a.appendTogether(ctx, batches)
	}
	all := portions(batches)
	seqs := make([]uint64, len(all))
	logstore.InParallel(nil, portionsAtOnce, len(all), func(i int) { seqs[i] = a.appendTogether(ctx, all[i]) })
	return slices.Max(seqs)
}

// portions divides batches into groups of up to portionBytes, if they may be stored in any order.
// Two batches for one shard may not, and those of a Kafka transaction would conflict on its state.
func portions(batches []*Produced) (all [][]*Produced) {
	from, size, shards := 0, 0, make(map[logstore.Shard]bool, len(batches))
	for i, p := range batches {
		if shards[p.Shard] || p.Batch.Transactional() {
			return [][]*Produced{batches}
		}
		shards[p.Shard] = true
		if p.packed.Has(p.Batch) {
			continue // a stub is small
		}
		if size += p.Batch.Len(); size > portionBytes && i > from {
			all, from, size = append(all, batches[from:i]), i, p.Batch.Len()
		}
	}
	return append(all, batches[from:])
}
