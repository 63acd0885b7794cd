package logstore

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/polylog-broker/polylog/logstore/record"
)

// OffsetByTime returns the first live, readable record whose timestamp is ts (Unix milliseconds) or
// later; found is false if there is none. Timestamps need not ascend. Errors are those of Read.
func (s *Store) OffsetByTime(ctx context.Context, sh Shard, ts int64) (offset, timestamp int64, found bool, err error) {
	first, _, err := s.Bounds(sh)
	if err != nil {
		return 0, 0, false, err
	}
	var buf Buffer
	for from := first; ; {
		var b *located
		err = s.walkShard(ctx, sh, from, func(l *located) bool {
			if l.MaxTime >= ts || l.MaxTime < 0 { // without a batch timestamp, any record may match
				b = l
				return false
			}
			return true
		})
		if err != nil || b == nil {
			return 0, 0, false, err
		}
		end := b.End()
		if b.remote {
			offset, timestamp, found, err = s.findRemoteTime(ctx, sh, max(b.Base, from), ts, &buf)
		} else {
			offset, timestamp, found, err = s.findTime(sh, max(b.Base, from), end, ts, &buf)
		}
		if err != nil || found {
			return offset, timestamp, found, err
		}
		from = end // the matching records in this batch were deleted
	}
}

// searchesAtOnce limits how many shards SearchEach searches in the bucket concurrently.
const searchesAtOnce = 16

// SearchEach calls search with the index of each shard. Shards with remote records are searched
// concurrently, because each needs several bucket requests. After an error it starts no more calls,
// and returns one of the errors.
func (s *Store) SearchEach(shards []Shard, search func(i int) error) error {
	var remote []int
	for i, sh := range shards {
		if first, _, _ := s.Bounds(sh); first < s.LocalFrom(sh) {
			remote = append(remote, i)
		} else if err := search(i); err != nil {
			return err
		}
	}
	var failed atomic.Bool
	return TryInParallel(nil, searchesAtOnce, len(remote), func(i int) error {
		if failed.Load() {
			return nil
		}
		err := search(remote[i])
		failed.CompareAndSwap(false, err != nil)
		return err
	})
}

// findTime finds the first record with a timestamp of at least ts in the batches in [from, end).
func (s *Store) findTime(sh Shard, from, end, ts int64, buf *Buffer) (offset, timestamp int64, found bool, err error) {
	c, err := s.Read(sh, from, 1, buf)
	var out *OffsetRangeError
	if errors.As(err, &out) {
		return 0, 0, false, nil // the batch was trimmed concurrently
	}
	if err != nil {
		return 0, 0, false, err
	}
	for _, b := range c.Batches {
		if b.BaseOffset() >= end {
			break
		}
		if offset, timestamp, found, err = record.FirstOffsetAtOrAfterTime(b, ts, &buf.scratch); err != nil || found {
			return offset, timestamp, found, err
		}
	}
	return 0, 0, false, nil
}
