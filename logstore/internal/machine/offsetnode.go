package machine

import (
	"math"
	"slices"
	"sort"

	"github.com/polylog-broker/polylog/logstore/bitmap"
)

const (
	// denseLevel is the level of the smallest spans. Their bitmaps take 1 KiB, so the nodes above them
	// add only a sixth.
	denseLevel = 13
	// maxListed is the longest list of runs. It takes as much memory as a bitmap.
	maxListed = 64
	// fewListed is the length at which nodes become one list again. It is well below maxListed, so
	// that a node does not change its form back and forth.
	fewListed = maxListed / 2
)

// span is the 2^level offsets from base on. base is a multiple of that number.
type span struct {
	base  int64
	level int
}

// last returns the highest offset. The offset after it may not fit an int64.
func (s span) last() int64 { return s.base + (1<<s.level - 1) }

func (s span) halves() (low, high span) {
	return span{s.base, s.level - 1}, span{s.base + 1<<(s.level-1), s.level - 1}
}

func (s span) clip(r Range) Range { return Range{max(r.From, s.base), min(r.To-1, s.last()) + 1} }

// offsetNode holds an OffsetSet's offsets within one span. The nodes form a binary trie, which
// needs no balancing. A span without offsets has the nil node. Other nodes have one of three forms:
//
//   - a list of at most maxListed runs, which ascend and do not touch, at any level;
//   - a bitmap, at denseLevel;
//   - two halves, above denseLevel.
//
// A full span is always a list, so any run is stored in at most two nodes of each level. Methods
// that take an epoch return the changed node, which is a copy if n has another epoch.
type offsetNode struct {
	epoch     uint64
	count     int64
	runs      []Range
	dense     *denseWords
	low, high *offsetNode
}

type denseWords [1 << denseLevel / 64]uint64

func (n *offsetNode) bits() bitmap.Words { return n.dense[:] }

func (n *offsetNode) isList() bool {
	return n == nil || n.dense == nil && n.low == nil && n.high == nil
}

func (n *offsetNode) size() int64 {
	if n == nil {
		return 0
	}
	return n.count
}

func (n *offsetNode) listed() int {
	if n == nil {
		return 0
	}
	return len(n.runs)
}

func (n *offsetNode) own(epoch uint64) *offsetNode {
	if n == nil {
		return &offsetNode{epoch: epoch}
	}
	if n.epoch == epoch {
		return n
	}
	c := *n
	c.epoch, c.runs = epoch, slices.Clone(n.runs)
	if n.dense != nil {
		c.dense = new(*n.dense)
	}
	return &c
}

// firstReaching returns the index of the first run that has an offset at or above o.
func firstReaching(runs []Range, o int64) int {
	return sort.Search(len(runs), func(i int) bool { return runs[i].To > o })
}

// add inserts ascending runs, each of which overlaps the span.
func (n *offsetNode) add(s span, runs []Range, epoch uint64) *offsetNode {
	if len(runs) == 0 {
		return n
	}
	if runs[0].From <= s.base && runs[0].To > s.last() {
		n = nil // the run replaces the whole subtree
	}
	n = n.own(epoch)
	if n.isList() {
		for ; len(runs) > 0 && len(n.runs) < maxListed; runs = runs[1:] {
			n.insert(s.clip(runs[0]))
		}
		if len(runs) == 0 {
			return n
		}
		listed := n.runs
		n.runs, n.count = nil, 0
		n.spread(s, listed)
	}
	n.spread(s, runs)
	return n.simplify(s)
}

// insert adds a run to a list, and joins it with the runs that it touches.
func (n *offsetNode) insert(r Range) {
	i := firstReaching(n.runs, r.From-1)
	j := i
	for ; j < len(n.runs) && n.runs[j].From <= r.To; j++ {
		old := n.runs[j]
		r = Range{min(r.From, old.From), max(r.To, old.To)}
		n.count -= old.To - old.From
	}
	n.runs = slices.Replace(n.runs, i, j, r)
	n.count += r.To - r.From
}

// spread adds runs to the node's bitmap or to its halves.
func (n *offsetNode) spread(s span, runs []Range) {
	if s.level == denseLevel {
		if n.dense == nil {
			n.dense = new(denseWords)
		}
		for _, r := range runs {
			r = s.clip(r)
			n.count += n.bits().Set(r.From-s.base, r.To-s.base)
		}
		return
	}
	low, high := s.halves()
	i := firstReaching(runs, high.base)
	n.high = n.high.add(high, runs[i:], n.epoch)
	if i < len(runs) && runs[i].From < high.base {
		i++ // this run is in both halves
	}
	n.low = n.low.add(low, runs[:i], n.epoch)
	n.count = n.low.size() + n.high.size()
}

// simplify replaces a bitmap or two halves with a list if they are known to have few runs.
func (n *offsetNode) simplify(s span) *offsetNode {
	if n.dense != nil && 1<<denseLevel-n.count >= fewListed {
		return n
	}
	if !n.low.isList() || !n.high.isList() || n.low.listed()+n.high.listed() > fewListed {
		return n
	}
	list := &offsetNode{epoch: n.epoch}
	n.walk(s, Range{0, math.MaxInt64}, func(r Range) bool {
		list.insert(r)
		return true
	})
	return list
}

func (n *offsetNode) removeBelow(s span, o int64, epoch uint64) *offsetNode {
	if n == nil || o > s.last() {
		return nil
	}
	if o <= s.base {
		return n
	}
	n = n.own(epoch)
	switch {
	case n.dense != nil:
		n.count -= n.countBelow(s, o)
		n.bits().ClearBelow(o - s.base)
	case n.isList():
		n.count -= n.countBelow(s, o)
		if n.runs = slices.Delete(n.runs, 0, firstReaching(n.runs, o)); len(n.runs) > 0 {
			n.runs[0].From = max(n.runs[0].From, o)
		}
	default:
		low, high := s.halves()
		n.low, n.high = n.low.removeBelow(low, o, epoch), n.high.removeBelow(high, o, epoch)
		n.count = n.low.size() + n.high.size()
		n = n.simplify(s)
	}
	if n.count == 0 {
		return nil
	}
	return n
}

func (n *offsetNode) countBelow(s span, o int64) (count int64) {
	switch {
	case n == nil || o <= s.base:
		return 0
	case o > s.last():
		return n.count
	case n.dense != nil:
		return n.bits().CountBelow(o - s.base)
	case n.isList():
		for _, r := range n.runs {
			if r.From >= o {
				break
			}
			count += min(r.To, o) - r.From
		}
		return count
	}
	low, high := s.halves()
	return n.low.countBelow(low, o) + n.high.countBelow(high, o)
}

// walk calls f for the node's runs, clipped to within. It stops and returns false when f does.
func (n *offsetNode) walk(s span, within Range, f func(Range) bool) bool {
	switch {
	case n == nil || within.To <= s.base || within.From > s.last():
		return true
	case n.dense != nil:
		within = s.clip(within)
		return n.bits().Runs(within.From-s.base, within.To-s.base, func(from, to int64) bool {
			return f(Range{s.base + from, s.base + to})
		})
	case n.isList():
		for _, r := range n.runs[firstReaching(n.runs, within.From):] {
			if r.From >= within.To {
				break
			}
			if !f(Range{max(r.From, within.From), min(r.To, within.To)}) {
				return false
			}
		}
		return true
	}
	low, high := s.halves()
	return n.low.walk(low, within, f) && n.high.walk(high, within, f)
}
