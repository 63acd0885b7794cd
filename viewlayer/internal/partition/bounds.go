package partition

import (
	"context"
	"math"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
)

// Bounds returns the partition's first offset and its last stable offset: the readable end, or the
// beginning of the oldest open transaction if that is lower.
//
// A transaction's beginning is noted before its first batch has an offset, so it can be too low by
// the batches that were appended at the same moment. The stable offset can therefore fall back by
// those, and a Reader can be beyond it.
func Bounds(s *logstore.Store, sh logstore.Shard) (first, end int64, err error) {
	first, end, err = s.Bounds(sh)
	if first < end {
		end = max(min(end, Held(s, sh)), first)
	}
	return first, end, err
}

// End returns the last stable offset; see Bounds.
func End(s *logstore.Store, sh logstore.Shard) (int64, error) {
	_, end, err := Bounds(s, sh)
	return end, err
}

// UnsyncedEnd is End for a Reader that reads unsynced records.
func UnsyncedEnd(s *logstore.Store, sh logstore.Shard) (int64, error) {
	end, err := s.UnsyncedEnd(sh)
	return min(end, Held(s, sh)), err
}

// Has reports whether the record at an offset is not deleted.
func Has(s *logstore.Store, sh logstore.Shard, offset int64) (bool, error) {
	live, err := s.LiveBetween(sh, offset, min(offset, math.MaxInt64-1)+1)
	return live > 0, err
}

const (
	// countedBytes is how much Count reads of a partition with markers.
	countedBytes = 4 << 20
	pieceBytes   = 256 << 10
)

// Count returns the number of messages at from <= offset < to, including those that are ordered but
// not readable yet. It ends at the oldest open transaction. Markers and aborted records can only be
// recognized by reading, so they are counted too if they lie beyond the first countedBytes, or
// behind a remote record.
func Count(s *logstore.Store, sh logstore.Shard, from, to int64) (int64, error) {
	to = min(to, Held(s, sh))
	if !HasMarkers(s, sh) {
		return s.LiveBetween(sh, from, to)
	}
	end, err := End(s, sh)
	if err != nil {
		return 0, err
	}
	var n int64
	err = s.Memory().Run(context.Background(), budget.Scratch, 1, func(memory *budget.Reservation) (err error) {
		n, err = countByReading(&Reader{Memory: memory, NoWait: true, HeadersOnly: true, Before: to}, s, sh, from, min(to, end))
		return err
	})
	if IsRemote(err) {
		return n, nil
	}
	return n, err
}

func countByReading(r *Reader, s *logstore.Store, sh logstore.Shard, from, to int64) (int64, error) {
	n, err := s.LiveBetween(sh, from, to)
	for read := 0; err == nil && from < to && read < countedBytes; read += pieceBytes {
		var more bool
		if more, err = r.Load(s, sh, from, r.Memory.Restart(pieceBytes)); !more {
			break
		}
		for _, h := range r.Hidden() {
			live, _ := s.LiveBetween(sh, max(h.From, from), min(h.To, to)) // a deleted topic has none
			n -= live
		}
		from = r.end
	}
	return max(n, 0), err
}

// SkipHidden returns the offset after the markers and aborted records that begin at from. It reads
// at most countedBytes, and nothing of a partition without markers.
func SkipHidden(s *logstore.Store, sh logstore.Shard, from int64) (int64, error) {
	if !HasMarkers(s, sh) {
		return from, nil
	}
	const piece = 16 << 10 // one marker is the usual case
	err := s.Memory().Run(context.Background(), budget.Scratch, 1, func(memory *budget.Reservation) error {
		r := Reader{Memory: memory, NoWait: true, HeadersOnly: true}
		for read := 0; read < countedBytes && len(r.pending) == 0; read += piece {
			if more, err := r.Load(s, sh, from, memory.Restart(piece)); err != nil || !more {
				return err
			}
			from = r.Resume()
		}
		return nil
	})
	return from, err
}
