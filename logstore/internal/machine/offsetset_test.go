package machine

import (
	"math/bits"
	"math/rand/v2"
	"slices"
	"testing"
	"unsafe"

	"github.com/polylog-broker/polylog/logstore/seed"
)

// naiveSet has a flag for each offset from base on.
type naiveSet struct {
	base int64
	in   []bool
}

func (n naiveSet) has(o int64) bool {
	return o >= n.base && o-n.base < int64(len(n.in)) && n.in[o-n.base]
}

func (n naiveSet) count(from, to int64) (c int64) {
	for o := from; o < to; o++ {
		if n.has(o) {
			c++
		}
	}
	return c
}

// next returns the first offset at or above from, below to, that is in the set or not, as asked; or
// to.
func (n naiveSet) next(from, to int64, in bool) int64 {
	for ; from < to && n.has(from) != in; from++ {
	}
	return from
}

func (n naiveSet) absent(from, to int64) (runs []Range) {
	for o := from; o < to; o++ {
		switch last := len(runs) - 1; {
		case n.has(o):
		case last >= 0 && runs[last].To == o:
			runs[last].To++
		default:
			runs = append(runs, Range{o, o + 1})
		}
	}
	return runs
}

func checkOffsetSet(t *testing.T, r *rand.Rand, s *OffsetSet, n naiveSet, limit int64) {
	t.Helper()
	for range 20 {
		from := n.base + r.Int64N(limit)
		to := from + r.Int64N(limit)>>r.IntN(12)
		if got, want := s.Contains(from), n.has(from); got != want {
			t.Fatalf("contains(%d) is %v", from, got)
		}
		if got, want := s.count(from, to), n.count(from, to); got != want {
			t.Fatalf("count(%d, %d) is %d, want %d", from, to, got, want)
		}
		if got := s.count(to, from); got != 0 {
			t.Fatalf("count(%d, %d) is %d", to, from, got)
		}
		if got, want := s.NextAbsent(from), n.next(from, n.base+3*limit, false); got != want {
			t.Fatalf("nextAbsent(%d) is %d, want %d", from, got, want)
		}
		if got, want := s.nextPresent(from, to), n.next(from, to, true); got != want {
			t.Fatalf("nextPresent(%d, %d) is %d, want %d", from, to, got, want)
		}
		var got []Range
		s.Absent(from, to, func(r Range) { got = append(got, r) })
		if want := n.absent(from, to); !slices.Equal(got, want) {
			t.Fatalf("absent(%d, %d) is %v, want %v", from, to, got, want)
		}
	}
}

// checkNode verifies the invariants of offsetNode, and returns about how many bytes the subtree takes.
func checkNode(t *testing.T, n *offsetNode, s span) (bytes int) {
	t.Helper()
	if n == nil {
		return 0
	}
	count := n.low.size() + n.high.size()
	for i, r := range n.runs {
		if r.From >= r.To || r != s.clip(r) || i > 0 && n.runs[i-1].To >= r.From || i >= maxListed {
			t.Fatalf("span %v lists %v", s, n.runs)
		}
		count += r.To - r.From
	}
	if n.dense != nil {
		bytes = 8 * len(n.dense)
		for _, word := range n.dense {
			count += int64(bits.OnesCount64(word))
		}
	}
	if count == 0 || count != n.count || count == 1<<s.level && !n.isList() {
		t.Fatalf("span %v has %d offsets in the node %+v", s, count, n)
	}
	low, high := s.halves()
	return bytes + int(unsafe.Sizeof(*n)) + 16*cap(n.runs) + checkNode(t, n.low, low) + checkNode(t, n.high, high)
}

// Each round changes a clone, so the test also shows that earlier snapshots stay as they were.
func TestOffsetSetIsTheNaiveSet(t *testing.T) {
	t.Parallel()
	r := seed.Rand(t)
	for range 60 {
		limit := int64(1) << []int{3, 9, 14, 16}[r.IntN(4)]
		base := []int64{0, 1<<32 - limit/2, r.Int64N(1 << 40), 1<<62 - limit/2}[r.IntN(4)]
		sets, models := []*OffsetSet{newOffsetSet(0)}, []naiveSet{{base, make([]bool, limit)}}
		for round := range 12 {
			s, n := sets[round].clone(uint64(round+1)), naiveSet{base, slices.Clone(models[round].in)}
			sets, models = append(sets, s), append(models, n)
			var runs []Range
			length, gap := int64(1)<<r.IntN(1+r.IntN(16)), int64(1)<<r.IntN(11)
			for o := r.Int64N(limit); o < limit && len(runs) < 2000; o += r.Int64N(gap + 1) {
				to := min(limit, o+1+r.Int64N(length))
				for runs = append(runs, Range{base + o, base + to}); o < to; o++ {
					n.in[o] = true
				}
			}
			if r.IntN(2) == 0 {
				s.Add(runs...)
			} else {
				for _, i := range r.Perm(len(runs)) {
					s.Add(runs[i])
				}
			}
			if r.IntN(3) == 0 {
				o := r.Int64N(limit + 1)
				s.removeBelow(base + o)
				clear(n.in[:o])
			}
		}
		for i, s := range sets {
			checkNode(t, s.root, s.span)
			checkOffsetSet(t, r, s, models[i], limit)
			if got, _ := LiveRuns(nil, base, base+limit, s); !slices.Equal(got, models[i].absent(base, base+limit)) {
				t.Fatalf("snapshot %d has other live runs than its model", i)
			}
		}
	}
}

func TestOffsetSetMemoryFollowsItsRuns(t *testing.T) {
	t.Parallel()
	const n = 1 << 19
	s := newOffsetSet(0)
	for o := int64(1); o < n; o += 2 {
		s.Add(Range{o, o + 1})
	}
	if got := checkNode(t, s.root, s.span); got > n/8*5/4 {
		t.Errorf("every second offset takes %d bytes, and a plain bitmap %d", got, n/8)
	}
	for o := int64(0); o < n; o += 2 {
		if o%(n/16) != 0 {
			s.Add(Range{o, o + 1})
		}
	}
	if got := checkNode(t, s.root, s.span); got > 2<<10 {
		t.Errorf("16 runs take %d bytes", got)
	}
}

func TestOutcomeOfALargeDeletionIsBounded(t *testing.T) {
	t.Parallel()
	const live = 3 * maxFreed
	st := NewState()
	st.Shards.Add(1, ShardState{Next: 2 * live})
	for o := int64(1); o < 2*live; o += 2 {
		st.ownDeleted(st.Shards.Own(1)).Add(Range{o, o + 1})
	}
	var out Outcome
	if st.drop(1, &out); len(out.Freed) != maxFreed || out.Unlisted != live-maxFreed {
		t.Errorf("%d offsets are listed and %d unlisted, of %d", len(out.Freed), out.Unlisted, live)
	}
}

func TestNilOffsetSetIsEmpty(t *testing.T) {
	t.Parallel()
	checkOffsetSet(t, seed.Rand(t), nil, naiveSet{}, 1000)
}

// A record may be held for as long as millions behind it are acknowledged, so the search over them
// must not look at each.
func TestOffsetSetIsQuickOverLongRuns(t *testing.T) {
	t.Parallel()
	const far = int64(1) << 60
	s := newOffsetSet(0)
	s.Add(Range{1, 1 << 50}, Range{far, far + 1<<50})
	for range 50 {
		if a, p := s.NextAbsent(1), s.nextPresent(1<<50, far*2); a != 1<<50 || p != far {
			t.Fatalf("nextAbsent %d, nextPresent %d", a, p)
		}
	}
	var runs []Range
	s.Absent(0, far*2, func(r Range) { runs = append(runs, r) })
	if want := []Range{{0, 1}, {1 << 50, far}, {far + 1<<50, far * 2}}; !slices.Equal(runs, want) {
		t.Fatalf("runs %v, want %v", runs, want)
	}
}
