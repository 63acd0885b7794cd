package logstore

import (
	"cmp"
	"iter"
	"slices"

	"github.com/polylog-broker/polylog/logstore/segment"
)

// batchUse is one shard's reference to a stored batch. A shared batch has several, at the same
// position.
type batchUse struct {
	segment.Loc
	from, to int // the live ranges are batchUses.runs[from:to]
}

// batchUses is the index of a sealed segment sorted by file position.
type batchUses struct {
	list  []batchUse
	runs  []Range // relative to the base offset, so comparable across shards
	union []Range // scratch space for liveIn
}

// add notes an index entry and its live offsets.
func (u *batchUses) add(l segment.Loc, runs []Range) {
	from := len(u.runs)
	for _, r := range runs {
		u.runs = append(u.runs, Range{From: r.From - l.Base, To: r.To - l.Base})
	}
	u.list = append(u.list, batchUse{l, from, len(u.runs)})
}

// sort orders the uses by position, shard and offset. Call it after the last add.
func (u *batchUses) sort() {
	slices.SortFunc(u.list, func(a, b batchUse) int {
		if a.Pos != b.Pos {
			return cmp.Compare(a.Pos, b.Pos)
		}
		return cmp.Or(cmp.Compare(a.Shard, b.Shard), cmp.Compare(a.Base, b.Base))
	})
}

// liveUses returns a segment's batch references that have live offsets, and the number of those
// offsets.
func liveUses(files *fileCache, g *sealedSegment, st *state, localStarts localStarts) (u *batchUses, offsets uint64, err error) {
	u = &batchUses{}
	err = walkLive(files, g, st, localStarts, func(l segment.Loc, live int64, runs []Range) {
		if live > 0 {
			offsets += uint64(live)
			u.add(l, runs)
		}
	})
	u.sort()
	return u, offsets, err
}

// byBatch groups the sorted references by stored batch, and yields each group.
func byBatch(sorted []batchUse) iter.Seq[[]batchUse] {
	return func(yield func([]batchUse) bool) {
		for from, to := 0, 0; from < len(sorted); from = to {
			for to < len(sorted) && sorted[to].Pos == sorted[from].Pos {
				to++
			}
			if !yield(sorted[from:to]) {
				return
			}
		}
	}
}

// liveIn returns the ranges and count of a batch's records that are live in any shard. The ranges
// are sorted, relative to the base offset, and valid until the next call.
func (u *batchUses) liveIn(uses []batchUse) (runs []Range, n int64) {
	u.union = u.union[:0]
	for _, use := range uses {
		u.union = append(u.union, u.runs[use.from:use.to]...)
	}
	slices.SortFunc(u.union, func(a, b Range) int { return cmp.Compare(a.From, b.From) })
	runs = u.union[:0]
	end := int64(0)
	for _, r := range u.union {
		if r.From = max(r.From, end); r.From < r.To {
			runs, n, end = append(runs, r), n+r.To-r.From, r.To
		}
	}
	return runs, n
}

// bytes returns the size of the batches, each counted once, and how much of it is live. A batch
// that is partly live counts in proportion.
func (u *batchUses) bytes() (all, live int64) {
	for uses := range byBatch(u.list) {
		_, n := u.liveIn(uses)
		size := int64(uses[0].Size)
		all, live = all+size, live+size*n/int64(uses[0].Span)
	}
	return all, live
}
