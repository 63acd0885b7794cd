package transaction

import (
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Stable returns the last stable offset of a partition, given bounds that were read before.
func Stable(s *logstore.Store, sh logstore.Shard, first, next int64) int64 {
	if first >= next {
		return next
	}
	return max(min(next, partition.Held(s, sh)), first)
}

// OpenSince returns where a producer's open transaction begins in a partition, or -1.
func OpenSince(s *logstore.Store, sh logstore.Shard, producerID int64) int64 {
	if offset, open := partition.OpenSince(s, sh, producerID); open {
		return offset
	}
	return -1
}

// HasAborted reports whether batches of a partition must pass Committed before a consumer that
// reads only committed records gets them.
func HasAborted(s *logstore.Store, sh logstore.Shard) bool { return partition.HasAborted(s, sh) }

// Removed counts the messages at from <= offset < to that were deleted from a partition. Aborted
// records are not messages.
func Removed(s *logstore.Store, sh logstore.Shard, from, to int64) int64 {
	return partition.Removed(s, sh, from, to)
}

// Aborted tells a Kafka consumer to skip a producer's batches from an offset up to the next marker.
type Aborted struct{ ProducerID, FirstOffset int64 }

// Committed prepares batches for a Kafka consumer that reads only committed records. It cuts them
// at the stable offset, and names the aborted transactions among them. Where the consumer might
// miss a marker, and would then skip too much, it removes the aborted batches instead. It reuses
// the slice.
func Committed(s *logstore.Store, t *topic.Topic, sh logstore.Shard, batches []record.Batch, stable int64) ([]record.Batch, []Aborted) {
	var named map[Aborted]bool
	var list []Aborted
	hasMarkers := keepsMarkers(t) && !hasGap(batches)
	batches = slices.DeleteFunc(batches, func(b record.Batch) bool {
		if b.BaseOffset() >= stable {
			return true
		}
		since, aborted := partition.AbortedSince(s, sh, b)
		if !aborted || since == partition.Forgotten || !hasMarkers {
			return aborted
		}
		if a := (Aborted{b.ProducerID(), since}); !named[a] {
			if named == nil {
				named = map[Aborted]bool{}
			}
			named[a], list = true, append(list, a)
		}
		return false
	})
	return batches, list
}

// hasGap reports whether offsets are missing between batches, for example after the records of a
// lost object were deleted.
func hasGap(batches []record.Batch) bool {
	for i := 1; i < len(batches); i++ {
		if batches[i].BaseOffset() > batches[i-1].LastOffset()+1 {
			return true
		}
	}
	return false
}
