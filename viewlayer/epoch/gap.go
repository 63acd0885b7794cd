package epoch

import (
	"context"
	"errors"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// SkipOffsets moves the end of each partition past the offsets that a restore may have lost, so
// that no consumer's old position lies beyond a new record. It follows NoteRestore, and nothing
// else may use the log meanwhile. With a gap of 0, it only completes an interrupted call.
func SkipOffsets(ctx context.Context, topics *topic.Catalog, gap int64) error {
	all, err := topics.All()
	var shards []logstore.Shard
	for _, t := range all {
		if gap > 0 && !t.Internal && !t.Importing { // an import keeps its source's offsets
			shards = append(shards, t.Shards...)
		}
	}
	return errors.Join(err, partition.BeginGaps(ctx, topics.Store(), shards, gap), partition.FinishGaps(ctx, topics.Store()))
}

// Skipped counts the offsets at from <= offset < to that restores have skipped.
func Skipped(s *logstore.Store, sh logstore.Shard, from, to int64) int64 {
	return partition.Skipped(s, sh, from, to)
}

// GapAt returns the range of skipped offsets that contains an offset or ends at it.
func GapAt(s *logstore.Store, sh logstore.Shard, offset int64) (_ logstore.Range, found bool) {
	return partition.GapAt(s, sh, offset)
}
