package logstore

import (
	"slices"
	"time"
)

// While the disk keeps messages out, the cleaner also copies segments that it would otherwise leave
// (docs/design/cleaning.md#a-full-disk).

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
	// noFitWarnEvery is how often the log repeats that no copy fits.
	noFitWarnEvery = time.Minute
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
		c.warnIfNoCopyFits()
		return nil
	}
	err := c.clean([]*sealedSegment{g}, g.measuredLive() >= c.s.space().freeForCopy())
	if err == nil {
		c.wake() // ordinary copies may fit now
	}
	return err
}

// roomWithReserve returns how many bytes a copy may write if it uses the reserve. If the reserve is
// incomplete, as after a crash during such a copy, the copy may take the missing bytes from the
// margin of a disk alarm.
func (c *cleaner) roomWithReserve() int64 {
	held := c.reserve.held()
	disk := c.s.space()
	return held + max(disk.freeForCopy(), min(c.reserve.needed(0)-held, disk.free-c.s.reserveBytes()))
}

// measuredLive returns at most how many bytes a rewrite keeps. An estimate may be too low.
func (g *sealedSegment) measuredLive() int64 { return g.size - g.measured.deadBytes }

// cheapest returns the segment with the smallest copy among those that are worth one, if the disk
// and the reserve have room for it.
func (c *cleaner) cheapest() (best *sealedSegment) {
	s, least := c.s, c.roomWithReserve()
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, g := range s.segs.sealed {
		kept := g.measuredLive()
		if kept >= least || !c.isWorthACopy(g) {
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

// isWorthACopy judges a segment on a full disk. The store's lock is held.
func (c *cleaner) isWorthACopy(g *sealedSegment) bool {
	return g.live > 0 && !c.leavesOut(g) && (g.isMostlyDead(g.measuredLive()) || g.hasSettledWithDeadBytes())
}

// warnIfNoCopyFits tells the operator why deletions have not unblocked the publishers.
func (c *cleaner) warnIfNoCopyFits() {
	if time.Since(c.noFitWarned) < noFitWarnEvery {
		return
	}
	s, room := c.s, c.roomWithReserve()
	var sizes []int64
	s.mu.RLock()
	for _, g := range s.segs.sealed {
		if c.isWorthACopy(g) {
			sizes = append(sizes, g.measuredLive())
		}
	}
	s.mu.RUnlock()
	if len(sizes) == 0 || slices.Min(sizes) < room {
		return
	}
	c.noFitWarned = time.Now()
	s.opts.log.Warnf("the space of deleted messages cannot be freed yet: the smallest copy of a "+
		"segment file needs %d KiB, and there is room for %d KiB; consume more messages, or make "+
		"room on the disk", slices.Min(sizes)>>10, room>>10)
}

// hasSettledWithDeadBytes reports whether a mostly live segment is worth a copy on a full disk.
func (g *sealedSegment) hasSettledWithDeadBytes() bool {
	m := &g.measured
	return m.deadBytes > max(g.size/leastDeadShare, leastGain) && m.live == g.live && time.Since(m.at) >= settleTime
}
