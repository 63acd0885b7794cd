package machine

import (
	"github.com/RoaringBitmap/roaring/v2/roaring64"
)

// OffsetSet is the compressed set of a shard's deleted offsets above its first live one. It is
// copy-on-write: a set may be changed only by the state whose epoch it carries (ownDeleted).
type OffsetSet struct {
	Bitmap *roaring64.Bitmap
	epoch  uint64
}

func newOffsetSet(epoch uint64) *OffsetSet { return &OffsetSet{Bitmap: roaring64.New(), epoch: epoch} }

func (s *OffsetSet) clone(epoch uint64) *OffsetSet {
	return &OffsetSet{Bitmap: s.Bitmap.Clone(), epoch: epoch}
}

// Contains works on the nil set, which is empty.
func (s *OffsetSet) Contains(o int64) bool { return s != nil && s.Bitmap.Contains(uint64(o)) }

// count returns how many offsets of from <= o < to are in the set.
func (s *OffsetSet) count(from, to int64) int64 {
	if s == nil || to <= from {
		return 0
	}
	n := s.Bitmap.Rank(uint64(to - 1))
	if from > 0 {
		n -= s.Bitmap.Rank(uint64(from - 1))
	}
	return int64(n)
}

// fewOffsets is up to how many offsets are looked at one by one: each takes the logarithm of the
// set's containers, where counting or changing a range takes their number. Deletions are mostly of
// one record.
const fewOffsets = 64

// NextAbsent returns the first offset at or above from that is not in the set. The cost does not
// grow with the length of the run of offsets that are: a shard whose oldest message was held for
// long may have millions.
func (s *OffsetSet) NextAbsent(from int64) int64 {
	for end := from + fewOffsets; from < end; from++ {
		if !s.Contains(from) {
			return from
		}
	}
	from-- // to the last one known to be in the set
	// full reports whether the n offsets at from are all in the set.
	full := func(n int64) bool { return s.count(from, from+n) == n }
	hi := int64(2)
	for full(hi) {
		hi *= 2
	}
	lo := hi / 2 // full(lo), not full(hi)
	for hi-lo > 1 {
		if mid := lo + (hi-lo)/2; full(mid) {
			lo = mid
		} else {
			hi = mid
		}
	}
	return from + lo
}

// nextPresent returns the first offset of from <= o < to that is in the set, or to.
func (s *OffsetSet) nextPresent(from, to int64) int64 {
	if s == nil {
		return to
	}
	rank := uint64(0)
	if from > 0 {
		rank = s.Bitmap.Rank(uint64(from - 1))
	}
	if o, err := s.Bitmap.Select(rank); err == nil && int64(o) < to {
		return int64(o)
	}
	return to
}

// Absent calls f for each run of offsets in from <= o < to that is not in the set.
func (s *OffsetSet) Absent(from, to int64, f func(Range)) {
	if to-from <= fewOffsets {
		s.absentOfFew(from, to, f)
		return
	}
	for from < to {
		if from = s.NextAbsent(from); from >= to {
			return
		}
		end := s.nextPresent(from, to)
		f(Range{from, end})
		from = end
	}
}

func (s *OffsetSet) absentOfFew(from, to int64, f func(Range)) {
	for ; from < to; from++ {
		if s.Contains(from) {
			continue
		}
		start := from
		for from++; from < to && !s.Contains(from); from++ {
		}
		f(Range{start, from})
	}
}

// add puts from <= o < to into the set.
func (s *OffsetSet) add(from, to int64) {
	if to-from > fewOffsets {
		s.Bitmap.AddRange(uint64(from), uint64(to))
		return
	}
	for ; from < to; from++ {
		s.Bitmap.Add(uint64(from))
	}
}

// remove takes from <= o < to out of the set.
func (s *OffsetSet) remove(from, to int64) {
	if to-from > fewOffsets {
		s.Bitmap.RemoveRange(uint64(from), uint64(to))
		return
	}
	for ; from < to; from++ {
		s.Bitmap.Remove(uint64(from))
	}
}

// liveWalk goes over the runs of offsets in at <= o < to that are not in a set. Its cost grows with
// the offsets that are, up to longRun a run. Walks of one iterator must ascend.
type liveWalk struct {
	at, to  int64
	deleted *SetIterator // nil: an empty set
}

// Iterator returns what a liveWalk needs.
func (s *OffsetSet) Iterator() *SetIterator {
	if s == nil {
		return nil
	}
	return &SetIterator{s.Bitmap.Iterator(), s}
}

// SetIterator lets a liveWalk ask the set where a long run ends.
type SetIterator struct {
	roaring64.IntPeekable64
	set *OffsetSet
}

// longRun is the length from which searching for the end of a run is cheaper than walking there.
const longRun = 1 << 20

// next returns the next run, or an empty one at the end.
func (w *liveWalk) next() Range {
	if w.deleted == nil {
		r := Range{w.at, max(w.at, w.to)}
		w.at = w.to
		return r
	}
	if w.at < w.to {
		w.deleted.AdvanceIfNeeded(uint64(w.at))
	}
	for start := w.at; w.at < w.to && w.deleted.HasNext() && int64(w.deleted.PeekNext()) == w.at; {
		w.deleted.Next()
		if w.at++; w.at-start == longRun {
			w.at = min(w.deleted.set.NextAbsent(w.at), w.to)
			w.deleted.AdvanceIfNeeded(uint64(w.at))
		}
	}
	r := Range{w.at, max(w.at, w.to)}
	if w.deleted.HasNext() {
		r.To = max(w.at, min(w.to, int64(w.deleted.PeekNext())))
	}
	w.at = r.To
	return r
}

// LiveRuns appends the runs of offsets in from <= o < to that the iterator (nil: over nothing) does
// not hold, and counts them. Calls must ascend.
func LiveRuns(runs []Range, from, to int64, deleted *SetIterator) ([]Range, int64) {
	n := int64(0)
	for w := (liveWalk{from, to, deleted}); ; {
		r := w.next()
		if r.From >= r.To {
			return runs, n
		}
		runs = append(runs, r)
		n += r.To - r.From
	}
}
