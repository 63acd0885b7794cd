package logstore

// The share of a segment's offsets that are live says little about its bytes if batches are shared,
// if the records differ much in size, or if it has mostly keys. The cleaner then measures the bytes
// (docs/decisions/0225-dead-bytes-are-measured.md).

// measurement is what a walk through the index of a segment has found.
type measurement struct {
	live      tally // at that time; zero: there was no walk yet
	deadBytes int64 // that rewriting the segment would give back
}

// useBytes is roughly what a shard's use of a batch takes in the metadata and in the index.
const useBytes = 16

// mayBeHalfDead reports whether the offsets suggest that a rewrite frees half of the segment. One with
// staged bytes needs no deletion for that, because most of them may be unused.
func (g *sealedSegment) mayBeHalfDead() bool { return g.live*2 <= g.offsets() || g.header.Staged }

// weighsHalfDead reports whether the weights suggest it. A rewritten file must have lost a record
// since, so that no estimate can have it rewritten again and again.
func (g *sealedSegment) weighsHalfDead() bool {
	size := float64(g.size)
	return max(size, g.wholeWeight)-g.weight >= size/2 && (g.header.Generation == 0 || g.live < g.offsets())
}

// needsMeasuring reports whether a rewrite may have become worth it.
func (g *sealedSegment) needsMeasuring() bool {
	isFirst := g.measured.live.offsets == 0
	switch {
	case g.live == 0 || !isFirst && !g.hasOutgrownMeasurement():
		return false
	case g.mayBeHalfDead():
		return g.header.Shares // for others, the offsets are reason enough
	case isFirst && g.header.Shares && g.header.Generation == 0:
		return true // the weight of shared batches can hide any amount of keys
	}
	return g.weighsHalfDead()
}

// hasOutgrownMeasurement reports whether a quarter of what the last measurement saw is gone: of its
// offsets, or of its bytes. Lost weight stands for bytes only if it goes faster than the offsets do.
// Otherwise shards may just be leaving batches that others still share.
func (g *sealedSegment) hasOutgrownMeasurement() bool {
	before := g.measured.live
	lost := before.minus(tally{g.live, g.weight})
	ofOffsets := float64(lost.offsets) / float64(before.offsets)
	return ofOffsets >= 0.25 || lost.weight > float64(g.liveBytes())/4 && lost.weight > 2*ofOffsets*before.weight
}

// measure finds out how many bytes are dead in the segments that need it.
func (c *cleaner) measure() error {
	s := c.s
	s.mu.RLock()
	sealed := s.segs.sealed
	s.mu.RUnlock()
	for _, g := range sealed {
		if !g.needsMeasuring() || c.skip[g.name] {
			continue
		}
		s.mu.Lock()
		st := s.st.snapshot()
		s.mu.Unlock()
		uses, _, err := liveUses(s.files, g, st, c.floors())
		if err != nil {
			c.skip[g.name] = true
			return err
		}
		whole, live := uses.bytes()
		if g.header.Generation > 0 && !g.mayBeHalfDead() {
			live = whole // the rewrite may have taken the dead records out of these batches already
		}
		s.mu.Lock()
		g.measured = measurement{tally{g.live, g.weight}, max(0, g.size-live-int64(len(uses.list))*useBytes)}
		s.mu.Unlock()
	}
	return nil
}
