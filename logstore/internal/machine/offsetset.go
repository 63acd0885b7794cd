package machine

import (
	"math"
	"math/bits"
)

// OffsetSet is the set of a shard's deleted offsets above its first live one. Its memory grows with
// the number of runs, whatever their lengths, and is at most about one bit per offset. Seeks and
// counts take logarithmic time. The nil set is empty, and can be read.
//
// It is copy-on-write: a set may be changed only by the state whose epoch it carries (ownDeleted).
type OffsetSet struct {
	root  *offsetNode
	span  span // the root's range; starts at 0 and doubles as needed
	epoch uint64
}

// NewOffsetSet returns an empty set for a state that has had no snapshot.
func NewOffsetSet() *OffsetSet { return newOffsetSet(0) }

func newOffsetSet(epoch uint64) *OffsetSet {
	return &OffsetSet{span: span{level: denseLevel}, epoch: epoch}
}

// clone returns a set that shares all nodes with s until it changes them.
func (s *OffsetSet) clone(epoch uint64) *OffsetSet {
	return &OffsetSet{root: s.root, span: s.span, epoch: epoch}
}

// Add puts runs into the set. They must ascend, and none may be empty.
func (s *OffsetSet) Add(runs ...Range) {
	if len(runs) == 0 {
		return
	}
	for level := bits.Len64(uint64(runs[len(runs)-1].To - 1)); s.span.level < level; s.span.level++ {
		if !s.root.isList() {
			s.root = &offsetNode{epoch: s.epoch, count: s.root.count, low: s.root}
		}
	}
	s.root = s.root.add(s.span, runs, s.epoch)
}

// removeBelow takes all offsets below o out of the set.
func (s *OffsetSet) removeBelow(o int64) { s.root = s.root.removeBelow(s.span, o, s.epoch) }

func (s *OffsetSet) size() int64 {
	if s == nil {
		return 0
	}
	return s.root.size()
}

func (s *OffsetSet) Contains(o int64) bool { return s != nil && s.nextPresent(o, o+1) == o }

// count returns how many offsets of from <= o < to are in the set.
func (s *OffsetSet) count(from, to int64) int64 {
	if s == nil || to <= from {
		return 0
	}
	return s.root.countBelow(s.span, to) - s.root.countBelow(s.span, from)
}

// Present calls f for the set's runs within from <= o < to in ascending order, until f returns
// false. A run may come in several adjacent pieces.
func (s *OffsetSet) Present(from, to int64, f func(Range) bool) {
	if s != nil && from < to {
		s.root.walk(s.span, Range{from, to}, f)
	}
}

// NextAbsent returns the first offset at or above from that is not in the set.
func (s *OffsetSet) NextAbsent(from int64) int64 {
	s.Present(from, math.MaxInt64, func(r Range) bool {
		if r.From > from {
			return false
		}
		from = r.To
		return true
	})
	return from
}

// nextPresent returns the first offset of from <= o < to that is in the set, or to.
func (s *OffsetSet) nextPresent(from, to int64) int64 {
	s.Present(from, to, func(r Range) bool {
		to = r.From
		return false
	})
	return to
}

// Absent calls f for each run of offsets in from <= o < to that is not in the set.
func (s *OffsetSet) Absent(from, to int64, f func(Range)) {
	s.absentWhile(from, to, func(r Range) bool {
		f(r)
		return true
	})
}

// absentWhile is like Absent, but stops when f returns false.
func (s *OffsetSet) absentWhile(from, to int64, f func(Range) bool) {
	more := true
	s.Present(from, to, func(r Range) bool {
		more = from == r.From || f(Range{from, r.From})
		from = r.To
		return more
	})
	if more && from < to {
		f(Range{from, to})
	}
}

// LiveRuns appends the runs of offsets in from <= o < to that are not deleted, and counts their
// offsets.
func LiveRuns(runs []Range, from, to int64, deleted *OffsetSet) ([]Range, int64) {
	n := int64(0)
	deleted.Absent(from, to, func(r Range) {
		runs = append(runs, r)
		n += r.To - r.From
	})
	return runs, n
}
