package logstore

import "context"

// LocalSpan returns the bytes on the disk of the batches that have live records and begin in a
// range. It stops after most batches, and end is where the next call continues. It reads
// indexes only. Errors are those of Read.
func (s *Store) LocalSpan(ctx context.Context, sh Shard, r Range, most int) (bytes, end int64, batches int, err error) {
	end = r.To
	err = s.walkShard(ctx, sh, max(r.From, s.Floor(sh)), func(b *located) bool {
		if b.Base >= r.To || batches == most {
			end = min(b.Base, r.To)
			return false
		}
		if b.Base >= r.From && !b.remote {
			bytes, batches = bytes+int64(b.Size), batches+1
		}
		return true
	})
	return bytes, end, batches, err
}
