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

// needsMeasuring reports whether a rewrite may have become worth it. After a measurement, a quarter of
// the offsets or of the weight that it saw must be deleted before the next.
func (g *sealedSegment) needsMeasuring() bool {
	before := g.measured.live
	if g.live == 0 || before.offsets > 0 && g.live*4 > before.offsets*3 && g.weight*4 >= before.weight*3 {
		return false
	}
	if g.mayBeHalfDead() {
		return g.header.Shares // for others, the offsets are reason enough
	}
	return g.weighsHalfDead()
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
