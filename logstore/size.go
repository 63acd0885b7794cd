package logstore

import "context"

// sizeSample is how many batches Size looks at, so that its cost does not follow the backlog.
const sizeSample = 4096

// Size returns the bytes of the shard's batches that have live records. For a shard with very many
// batches it is an estimate from the oldest ones. It reads indexes only. Errors are those of Read.
func (s *Store) Size(ctx context.Context, sh Shard) (int64, error) {
	first, next, err := s.Bounds(sh)
	if err != nil || first == next {
		return 0, err
	}
	var size, end, batches int64
	err = s.walkShard(ctx, sh, first, func(b *located) bool {
		size, end, batches = size+int64(b.Size), b.End(), batches+1
		return batches < sizeSample
	})
	if err != nil || batches < sizeSample {
		return size, err
	}
	sampled, err := s.LiveBetween(sh, first, end)
	if err != nil || sampled == 0 {
		return size, err
	}
	all, err := s.Live(sh)
	return int64(float64(size) / float64(sampled) * float64(all)), err
}
