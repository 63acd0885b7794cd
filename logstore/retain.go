package logstore

import (
	"context"
	"math"
)

// Retention says what Retain takes away from the beginning of a shard.
type Retention struct {
	Before   int64 // batches whose records are all older than this, in Unix milliseconds; 0: none for their age
	Below    int64 // offsets below this one, whatever their timestamps; batches without a timestamp age only so
	MaxBytes int64 // the oldest batches until at most this many bytes are left; 0: none for their size
	End      int64 // batches from this offset on do not count towards MaxBytes; 0: all count
	Local    bool  // the records below the floor are left out, as if they were trimmed
}

// Retain trims the shard as the retention says, and returns its lowest live offset after that. It
// takes whole batches from the beginning only, and sees what is readable. Errors are those of Read
// and Commit.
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
// only, and takes objects whole. Errors are those of Read.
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
					return false // an object is so large that far less than the limit could be left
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
	buf := Buffer{skipsRuns: true} // one step could list millions, with the store's lock held
	for {
		if err := ctx.Err(); err != nil {
			return err
		}
		st, err := s.locateAgain(sh, from, math.MaxInt, false, &buf)
		if err != nil && s.awaitHealing(err) {
			st, err = s.locateAgain(sh, from, math.MaxInt, false, &buf)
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
