package logstore

import (
	"context"
	"math"
)

// sizeSample is how many batches Size looks at, so that its cost does not grow with the backlog.
const sizeSample = 4096

// Size returns the bytes of the shard's batches that have live records. For a shard with very many
// batches it is an estimate from the oldest ones. It reads indexes and keys only. Errors are those
// of Read.
func (s *Store) Size(ctx context.Context, sh Shard) (int64, error) {
	remote := s.CountObjects(sh).LiveBytes // first, so that an upload in between is not counted twice
	local, err := s.sizeAboveLocalStart(ctx, sh, (*located).bytes)
	return remote + local, err
}

// LocalSize is Size for the bytes that are not in the bucket.
func (s *Store) LocalSize(ctx context.Context, sh Shard) (int64, error) {
	return s.sizeAboveLocalStart(ctx, sh, func(b *located) int64 { return int64(b.Size) })
}

func (s *Store) sizeAboveLocalStart(ctx context.Context, sh Shard, sizeOf func(*located) int64) (int64, error) {
	first, next, err := s.Bounds(sh)
	if first = max(first, s.Floor(sh)); err != nil || first >= next {
		return 0, err
	}
	var size, end, batches int64
	err = s.walkShard(ctx, sh, first, func(b *located) bool {
		size, end, batches = size+sizeOf(b), b.End(), batches+1
		return batches < sizeSample
	})
	if err != nil || batches < sizeSample {
		return size, err
	}
	sampled, err := s.LiveBetween(sh, first, end)
	if err != nil || sampled == 0 {
		return size, err
	}
	all, err := s.LiveBetween(sh, first, math.MaxInt64)
	return int64(float64(size) / float64(sampled) * float64(all)), err
}

// Measure returns about how many bytes Read would return from an offset to the end of the shard, or
// to buf.Before. It reads indexes only, so partly deleted batches count in full. all is false if
// the count is incomplete: it exceeded limit, reached offloaded records, or hit an error.
func (s *Store) Measure(sh Shard, from int64, limit int, buf *Buffer) (bytes int, all bool) {
	for bytes <= limit {
		st, err := s.locateWithRetry(sh, from, limit-bytes, false, buf)
		if err != nil || st.object != nil {
			break
		}
		if st.name == "" {
			return bytes, true
		}
		bytes, from = bytes+locatedBytes(buf.items), st.end
	}
	return bytes, false
}
