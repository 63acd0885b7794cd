package logstore

import (
	"context"
	"math"
)

// Retention selects the batches that Retain trims from the start of a shard.
type Retention struct {
	Before   int64 // trim batches entirely older than this Unix ms time; 0 disables
	Below    int64 // trim below this offset; the only way to expire batches without timestamps
	MaxBytes int64 // trim the oldest batches down to this size; 0 disables
	End      int64 // batches from this offset on do not count towards MaxBytes; 0: all count
	Local    bool  // ignore offloaded records, as if they were trimmed
}

// Retain applies the retention limits to the shard, and returns its new first live offset. It trims
// only whole, readable batches from the start. Errors are those of Read and Commit.
func (s *Store) Retain(ctx context.Context, sh Shard, keep Retention) (first int64, err error) {
	cut, err := s.FirstKept(ctx, sh, keep)
	if err != nil {
		return 0, err
	}
	if first, _, err = s.Bounds(sh); err != nil || cut <= first {
		return first, err
	}
	if _, err := s.Commit(ctx, Txn{Do: []Op{TrimBefore(sh, cut)}, Wait: Relaxed}); err != nil {
		return 0, err
	}
	first, _, err = s.Bounds(sh)
	return first, err
}

// FirstKept returns the offset before which Retain would trim the shard. It reads indexes and keys
// only, and never splits a bucket object. Errors are those of Read.
func (s *Store) FirstKept(ctx context.Context, sh Shard, keep Retention) (int64, error) {
	first, next, err := s.Bounds(sh)
	if err != nil {
		return 0, err
	}
	cut := max(first, min(keep.Below, next))
	if keep.Local {
		cut = max(cut, s.Floor(sh))
	}
	if keep.Before > 0 {
		err = s.walkShard(ctx, sh, cut, func(b *located) bool {
			if b.MaxTime >= keep.Before || b.MaxTime < 0 {
				return false
			}
			cut = b.End()
			return true
		})
		if err != nil {
			return 0, err
		}
	}
	if keep.MaxBytes > 0 {
		var total int64
		err = s.walkShard(ctx, sh, cut, func(b *located) bool {
			if keep.End > 0 && b.Base >= keep.End {
				return false
			}
			total += b.bytes()
			return true
		})
		if err == nil && total > keep.MaxBytes {
			err = s.walkShard(ctx, sh, cut, func(b *located) bool {
				if b.remote && total-b.bytes() < keep.MaxBytes {
					return false // trimming a large object could leave far less than MaxBytes
				}
				cut = b.End()
				total -= b.bytes()
				return total > keep.MaxBytes
			})
		}
		if err != nil {
			return 0, err
		}
	}
	return cut, nil
}

// LastPiece cuts the batches in the range into pieces of at most size bytes, from the front, and
// returns the offset at which the last piece begins. A larger batch is a piece of its own. It reads
// indexes only. Errors are those of Read.
func (s *Store) LastPiece(ctx context.Context, sh Shard, r Range, size int64) (start int64, err error) {
	start = r.From
	var filled int64
	err = s.walkShard(ctx, sh, r.From, func(b *located) bool {
		if b.Base >= r.To {
			return false
		}
		if filled > 0 && filled+b.bytes() > size {
			start, filled = b.Base, 0
		}
		filled += b.bytes()
		return true
	})
	return start, err
}

// walkShard calls f for each readable batch of the shard that has live records, from offset from
// on, until f returns false. It reads indexes only. An object counts as one batch.
func (s *Store) walkShard(ctx context.Context, sh Shard, from int64, f func(b *located) bool) error {
	buf := Buffer{skipsRuns: true} // a step could list millions of ranges under the lock
	for {
		if err := ctx.Err(); err != nil {
			return err
		}
		st, err := s.locateWithRetry(sh, from, math.MaxInt, false, &buf)
		if err != nil && s.awaitHealing(err) {
			st, err = s.locateWithRetry(sh, from, math.MaxInt, false, &buf)
		}
		if err != nil {
			return err
		}
		if st.object != nil {
			buf.items = append(buf.items, s.asBatch(st.object))
		}
		for i := range buf.items {
			if !f(&buf.items[i]) {
				return nil
			}
		}
		if st.name == "" {
			return nil
		}
		from = max(from, st.end)
	}
}
