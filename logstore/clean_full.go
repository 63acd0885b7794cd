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
	// noRoomPause is the pause after a copy that has found no room, and will probably find none again.
	noRoomPause = 5 * time.Second
)

func (c *cleaner) isLastResortDue() bool {
	return c.s.isShortOfRoom() && !time.Now().Before(c.nextResort)
}

// lastResort copies one segment, when choose has found nothing to do.
func (c *cleaner) lastResort() error {
	if !c.isLastResortDue() {
		return nil
	}
	defer func() { c.nextResort = time.Now().Add(lastResortPause) }()
	c.reserve.review()
	g := c.cheapest()
	if g == nil {
		return nil
	}
	err := c.clean([]*sealedSegment{g}, g.measuredLive() >= c.s.freeForCopy())
	if err == nil {
		c.wake() // ordinary copies may fit now
	}
	return err
}

// freeForCopy returns how many bytes a copy has without the reserve.
func (s *Store) freeForCopy() int64 {
	free, _ := s.fs.Free(s.dir) // 0 if it is not known
	return max(0, min(free, s.copyRoom()))
}

// roomWithReserve returns how many bytes a copy has in the reserve. What is missing of that, as
// after a crash during such a copy, it may take from the margin of a disk alarm.
func (c *cleaner) roomWithReserve() int64 {
	s, held := c.s, c.reserve.held()
	free, _ := s.fs.Free(s.dir) // 0 if it is not known
	return held + max(s.freeForCopy(), min(c.reserve.needed(0)-held, free-s.reserveBytes()))
}

// measuredLive returns at most how many bytes a rewrite keeps. An estimate may be too low.
func (g *sealedSegment) measuredLive() int64 { return g.size - g.measured.deadBytes }

// cheapest returns the segment with the smallest copy among those that are worth one, if the disk and
// the reserve have room for it.
func (c *cleaner) cheapest() (best *sealedSegment) {
	s, least := c.s, c.roomWithReserve()
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, g := range s.segs.sealed {
		kept := g.measuredLive()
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
