package tiering

import (
	"context"
	"errors"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/tier"
)

// packedSample is how many remote references CountPacked reads, so that its cost does not grow with
// the backlog.
const packedSample = 1024

// CountPacked returns the live records that a shard has in packs, and their bytes. If there are
// very many batches, the result is extrapolated from the oldest ones. Remote references that cannot
// be read do not count.
func CountPacked(ctx context.Context, s *logstore.Store, sh logstore.Shard) (records, bytes int64) {
	liveIn := func(from, to int64) int64 {
		n, _ := s.LiveBetween(sh, from, to) // 0 if the topic was just deleted
		return n
	}
	var batches, first, end int64
	_ = s.EachPacked(ctx, sh, func(b logstore.RemoteObject) bool {
		if batches++; batches == 1 {
			first = b.From
		}
		live := min(liveIn(b.From, b.To), b.Records)
		records, bytes, end = records+live, bytes+b.Bytes*live/max(b.Records, 1), b.To
		return batches < packedSample
	})
	if batches < packedSample {
		return records, bytes
	}
	scale := float64(liveIn(first, s.LocalFrom(sh))) / float64(max(liveIn(first, end), records, 1))
	return int64(float64(records) * scale), int64(float64(bytes) * scale)
}

func (n *Node) packedBytes(ctx context.Context) (sum int64) {
	store, counted := n.Topics.Store(), map[logstore.Shard]bool{}
	for _, m := range store.PackMarks() {
		if !m.Dead && !counted[m.Shard] {
			_, bytes := CountPacked(ctx, store, m.Shard)
			sum, counted[m.Shard] = sum+bytes, true
		}
	}
	return sum
}

// DirectFailure returns why the node writes direct topics through the log, or nil.
func DirectFailure(s *logstore.Store, owner *tier.Owner) error {
	err := s.PackStats().Failure
	if errors.Is(err, tier.ErrNotOwner) && !owner.Status().NotOwner {
		return nil // the broker has adopted the bucket since
	}
	return err
}
