package logstore

import (
	"slices"
	"time"
)

// While low disk space blocks publishers, the cleaner also rewrites segments that it would normally
// skip (docs/internals/cleaning.md#a-full-disk).

const (
	// A segment is rewritten if more than 1/minDeadDivisor of its bytes are dead.
	minDeadDivisor = 8
	// settleTime is how long a mostly live segment must go without deletions before it is
	// rewritten. Active consumers may empty it, which would make the rewrite unnecessary.
	settleTime = 2 * time.Second
	// lastResortPause is the pause between rewrites, in which the store can notice the freed space.
	// Attempts repeat even without new deletions, because segments become idle and other programs
	// free space.
	lastResortPause = 250 * time.Millisecond
	// diskFullPause is the pause after a rewrite ran out of disk space. An immediate retry would
	// probably fail too.
	diskFullPause = 5 * time.Second
	// noFitWarnEvery is the interval between warnings that the disk is too full for any rewrite.
	noFitWarnEvery = time.Minute
)

func (c *cleaner) isLastResortDue() bool {
	return c.s.isLowOnSpace() && !time.Now().Before(c.nextResort)
}

// lastResort rewrites one segment if disk space is low and choose found nothing to clean.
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

// freeSpaceWithReserve returns how many bytes a copy may write if it uses the reserve. If the
// reserve is incomplete, as after a crash during such a copy, the copy may take the missing bytes
// from the margin of a disk alarm.
func (c *cleaner) freeSpaceWithReserve() int64 {
	held := c.reserve.held()
	disk := c.s.space()
	return held + max(disk.freeForCopy(), min(c.reserve.needed(0)-held, disk.free-c.s.reserveBytes()))
}

// measuredLive returns an upper bound on the bytes that a rewrite keeps, whereas liveBytes may
// underestimate.
func (g *sealedSegment) measuredLive() int64 { return g.size - g.measured.deadBytes }

// cheapest returns the segment that is worth rewriting and needs the least space. It returns nil if
// none fits in the free space plus the reserve.
func (c *cleaner) cheapest() (best *sealedSegment) {
	s, least := c.s, c.freeSpaceWithReserve()
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, g := range s.segs.sealed {
		kept := g.measuredLive()
		if kept >= least || !c.isWorthRewriting(g) {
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

// isWorthRewriting reports whether a segment is worth rewriting on a full disk. The caller must
// hold the store's lock.
func (c *cleaner) isWorthRewriting(g *sealedSegment) bool {
	return g.live > 0 && !c.mustSkip(g) && (g.isMostlyDead(g.measuredLive()) || g.hasSettledWithDeadBytes())
}

// warnIfNoCopyFits tells the operator why deletions have not unblocked the publishers.
func (c *cleaner) warnIfNoCopyFits() {
	if time.Since(c.noFitWarned) < noFitWarnEvery {
		return
	}
	s, freeSpace := c.s, c.freeSpaceWithReserve()
	var sizes []int64
	s.mu.RLock()
	for _, g := range s.segs.sealed {
		if c.isWorthRewriting(g) {
			sizes = append(sizes, g.measuredLive())
		}
	}
	s.mu.RUnlock()
	if len(sizes) == 0 || slices.Min(sizes) < freeSpace {
		return
	}
	c.noFitWarned = time.Now()
	s.opts.log.Warnf("the space of deleted messages cannot be freed yet: rewriting a segment needs at least %d "+
		"KiB, but only %d KiB are available; consume more messages, or free disk space", slices.Min(sizes)>>10, freeSpace>>10)
}

// hasSettledWithDeadBytes reports whether a mostly live segment is worth rewriting on a full disk.
func (g *sealedSegment) hasSettledWithDeadBytes() bool {
	m := &g.measured
	return m.deadBytes > max(g.size/minDeadDivisor, minReclaimBytes) && m.live == g.live && time.Since(m.at) >= settleTime
}
