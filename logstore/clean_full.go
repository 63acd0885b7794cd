package logstore

import "time"

// While the disk keeps messages out, the cleaner also copies segments that it would otherwise leave
// (docs/decisions/0226-a-full-disk-keeps-room-to-clean.md).

const (
	// leastDeadShare: a segment is copied if one of so many bytes is dead.
	leastDeadShare = 8
	// settleTime is how long a mostly live segment must have had no deletion before it is copied.
	// Consumers that are working through it free it without any copy.
	settleTime = 2 * time.Second
	// lastResortPause lets the store notice the room that a copy has made, before the next one. No
	// deletion is needed for that one, because segments settle and other programs give room back.
	lastResortPause = 250 * time.Millisecond
)

func (c *cleaner) isLastResortDue() bool {
	return c.s.isShortOfRoom() && time.Since(c.lastResortAt) >= lastResortPause
}

// lastResort copies one segment in the reserve, when choose has found nothing to do.
func (c *cleaner) lastResort() error {
	if !c.isLastResortDue() {
		return nil
	}
	defer func() { c.lastResortAt = time.Now() }()
	// No new segment may come that would adjust the reserve to a log that has shrunk.
	c.reserve.mu.Lock()
	c.reserve.adjust()
	c.reserve.mu.Unlock()
	if g := c.cheapest(); g != nil {
		return c.clean([]*sealedSegment{g}, true)
	}
	return nil
}

// cheapest returns the segment with the smallest copy among those that are worth one, if the disk and
// the reserve have room for it. It goes by measured bytes alone, because an estimate may be too low.
func (c *cleaner) cheapest() (best *sealedSegment) {
	s := c.s
	free, _ := s.fs.Free(s.dir) // 0 if it is not known
	least := max(0, min(free, s.copyRoom())) + c.reserve.held()
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, g := range s.segs.sealed {
		kept := g.size - g.measured.deadBytes
		if g.live == 0 || kept >= least || c.leavesOut(g) || !g.isMostlyDead(kept) && !g.hasSettledWithDeadBytes() {
			continue
		}
		if g.index.LastSeq > s.checkpoints.oldest.Load() {
			c.awaitCheckpoint()
			continue
		}
		best, least = g, kept
	}
	return best
}

// hasSettledWithDeadBytes reports whether a mostly live segment is worth a copy on a full disk.
func (g *sealedSegment) hasSettledWithDeadBytes() bool {
	m := &g.measured
	return m.deadBytes > max(g.size/leastDeadShare, leastGain) && m.live == g.live && time.Since(m.at) >= settleTime
}
