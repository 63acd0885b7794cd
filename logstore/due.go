package logstore

import "context"

// DueBytes returns the size of the shard's local batches up to the offset before, or 0 if that size
// is below least. With very many batches, it extrapolates from the oldest. It reads only indexes.
// Errors are those of Read.
func (s *Store) DueBytes(ctx context.Context, sh Shard, before, least int64) (int64, error) {
	localStart := s.Floor(sh)
	if before <= localStart {
		return 0, nil
	}
	var bytes, end, batches int64
	sampled := false
	err := s.walkShard(ctx, sh, localStart, func(b *located) bool {
		if b.remote || b.End() > before {
			return false
		}
		bytes, end, batches = bytes+b.bytes(), b.End(), batches+1
		sampled = batches >= sizeSample && bytes >= least
		return !sampled
	})
	if err != nil || bytes < least {
		return 0, err
	}
	if !sampled {
		return bytes, nil
	}
	seen, err := s.LiveBetween(sh, localStart, end)
	if err != nil || seen == 0 {
		return bytes, err
	}
	rest, err := s.LiveBetween(sh, end, before)
	return bytes + int64(float64(bytes)/float64(seen)*float64(rest)), err
}
