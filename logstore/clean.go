package logstore

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

const (
	// cleanInterval is how often the cleaner looks at what was deleted meanwhile.
	cleanInterval = 100 * time.Millisecond
	// failurePause is how long an otherwise idle cleaner waits after a failure, which may pass.
	failurePause = time.Second
	// skipFor is how long after the last failed copy the segments of all failed ones are left out.
	skipFor = time.Minute
)

// cleaner is the goroutine that keeps the books of live offsets, and gives disk space back: it
// removes segments with nothing live, and copies the live batches of those that are mostly dead, or
// small, into a file that takes their place.
//
// A file is taken away only when no kept checkpoint needs to replay it, and when the deletions that
// emptied it are on the disk: so at every moment, and after every crash, each live record is in a
// file or, by the rule of floors.go, in an object.
type cleaner struct {
	s         *Store
	kick      chan struct{}
	buf       Buffer
	scattered int64 // offsets freed since the last count, and not taken off the books
	skip      map[string]bool
	skipUntil time.Time
	survey    survey
	reserve   cleaningReserve

	nextResort  time.Time // before which lastResort does nothing
	recheckAt   time.Time // when to return to segments that were left for now; or zero
	noFitWarned time.Time

	// copying is held while a copy takes disk space. Its holder must not wait for the ordering
	// goroutine, because that may be waiting for a new segment, which waits for the copy.
	copying   sync.Mutex
	isAwaited atomic.Bool // a new segment waits for the copy, which then ignores Options.CleanRate

	rescanAt  time.Time // when to count all anew, because a failed read has lost deletions; or zero
	rescanErr error     // why the last such count has left out a segment

	booked              *keptFloors // below which the books count no offset as live
	nextFloorCheckpoint time.Time

	// waitsForCheckpoint: there is something to clean that a checkpoint still needs.
	waitsForCheckpoint atomic.Bool
}

func (c *cleaner) init(s *Store) {
	c.s, c.kick, c.skip = s, make(chan struct{}, 1), map[string]bool{}
	c.reserve.s = s
}

func (c *cleaner) wake() {
	select {
	case c.kick <- struct{}{}:
	default:
	}
}

func (c *cleaner) run() {
	defer c.s.tasks.Done()
	t := tick.New(cleanInterval)
	outcomes := retryLog{s: c.s, task: "cleaning", meanwhile: "it goes on with other segments"}
	c.wake()
	for {
		kicked := false
		select {
		case <-c.s.stopTasks:
			return
		case <-c.kick:
			kicked = true
		case now := <-t.C:
			t.Next()
			c.s.pins.relieve()
			c.askForFloors(now)
			if now.Sub(c.reserve.reviewedAt) > c.s.opts.spareMemory/2 {
				c.reserve.review()
			}
			c.s.spares.note(now)
			if err := c.s.spares.trim(now); err != nil {
				c.s.opts.log.Warnf("removing a spare segment file: %v", err)
			}
			for _, name := range c.s.leftovers.retry(now) {
				c.s.opts.Logf("%s is removed now", name)
				kicked = true // a copy may have waited for that, or for its room
			}
		}
		if c.s.Failure() != nil {
			return
		}
		c.healAll(time.Now())
		if !kicked && !c.hasWork() {
			continue
		}
		err := c.round()
		if vfs.IsNoSpace(err) {
			c.nextResort = time.Now().Add(noRoomPause)
			c.recheckAt = cmp.Or(c.recheckAt, time.Now().Add(skipFor)) // room may come back unnoticed
		}
		c.s.noteDamage(err)
		if err != nil || len(c.skip) == 0 { // a round that leaves segments out shows no recovery
			outcomes.note(err)
		}
		c.s.stats.cleaningRounds.Add(1)
	}
}

// hasWork reports whether anything was deleted or released since the last round, or whether
// something that was put off can go on.
func (c *cleaner) hasWork() bool {
	if c.survey.isPending && c.maySurvey() || c.isRescanDue() || c.isLastResortDue() || c.isSkipOver() {
		return true
	}
	if !c.recheckAt.IsZero() && time.Now().After(c.recheckAt) {
		return true
	}
	c.s.mu.RLock()
	defer c.s.mu.RUnlock()
	return c.s.freed.offsets > 0 || c.s.checkpoints.released.Load() != c.booked
}

// round keeps the books and cleans while there is something to clean.
func (c *cleaner) round() error {
	for {
		c.healAll(time.Now()) // readers wait for that, and a round may take long
		c.recheckAt = time.Time{}
		if c.isSkipOver() {
			clear(c.skip)
		}
		orphanErr := c.s.leftovers.clear(orphanCopy) // it may take the room without which no rewrite begins
		seq, err := c.account()
		if err != nil {
			c.rescanAfter(measureRetry) // the deletions that it took are not on the books
			return err
		}
		more := c.measure()
		dead, rewrite := c.choose()
		if len(dead) > 0 || len(rewrite) > 0 {
			// What the books call deleted must be deleted after a crash too.
			if err := c.s.durable(seq); err != nil {
				return err
			}
		} else if !more {
			return cmp.Or(c.lastResort(), orphanErr, c.rescanErr, c.measureFailure())
		}
		if len(dead) > 0 {
			if err := c.removeDead(dead); err != nil {
				c.recheckAt = time.Now().Add(failurePause)
				return err
			}
		}
		if len(rewrite) > 0 {
			if err := c.clean(rewrite, false); err != nil {
				return err
			}
		}
		select {
		case <-c.s.stopTasks:
			return nil
		default:
		}
	}
}

// clean rewrites a run of segments. If that finds no room, it rewrites the segment that needs the
// least, in the reserve. Any other failure has the segments left out for a while.
func (c *cleaner) clean(run []*sealedSegment, inReserve bool) error {
	st, err := c.s.durableState()
	if err != nil {
		return err
	}
	c.copying.Lock()
	defer c.copying.Unlock()
	if !inReserve {
		if err = c.rewrite(st, run, false); vfs.IsNoSpace(err) {
			if g := c.cheapest(); g != nil {
				run, inReserve = []*sealedSegment{g}, true
			}
		}
	}
	if inReserve {
		err = c.reserve.lend(func() error {
			defer c.s.pins.relieve() // a snapshot would keep the space that the reserve takes back
			return c.rewrite(st, run, false)
		})
	}
	switch {
	case err == nil || vfs.IsNoSpace(err):
	case c.s.noteDamage(err) != nil:
		return nil // choose leaves the file out until it is healed
	default:
		for _, g := range run {
			c.skip[g.name] = true
		}
		c.recheckAt, c.skipUntil = time.Now().Add(failurePause), time.Now().Add(skipFor)
	}
	return err
}

// leastGain is how many bytes a segment must give back for a rewrite of its own.
const leastGain = 4 << 10

// isMostlyDead reports whether a rewrite that keeps so many bytes is worth it for this segment
// alone.
func (g *sealedSegment) isMostlyDead(live int64) bool {
	return live*2 <= g.size && g.size-live > leastGain
}

func (c *cleaner) isSkipOver() bool { return len(c.skip) > 0 && time.Now().After(c.skipUntil) }

// leavesOut reports whether the segment cannot be rewritten now.
func (c *cleaner) leavesOut(g *sealedSegment) bool { return c.skip[g.name] || c.s.damaged.has(g.name) }

// choose returns segments with nothing live, and one run of neighbours to be copied into one.
func (c *cleaner) choose() (dead, rewrite []*sealedSegment) {
	s := c.s
	s.mu.RLock()
	sealed := s.segs.sealed
	free := s.checkpoints.oldest.Load()
	s.mu.RUnlock()
	disk := s.space()
	room, alarmed := disk.copyRoom(), s.alarmed()
	if s.diskFull.Load() {
		room = disk.freeForCopy()
	}
	now := time.Now()
	tight := s.diskFull.Load() || room < 2*s.opts.SegmentBytes || now.Unix() < s.room.reclaimUntil.Load()
	limit := min(s.opts.SegmentBytes/8*7, room)
	var (
		run         []*sealedSegment
		runLive     int64
		runSize     int64
		runBatches  int
		runDeadMost bool
		blocked     int64 // bytes that a checkpoint holds back
	)
	end := func() {
		if rewrite == nil && (runDeadMost || len(run) >= smallRun) {
			rewrite = run
		}
		run, runLive, runSize, runBatches, runDeadMost = nil, 0, 0, 0, false
	}
	for _, g := range sealed {
		if !g.counted || g.live > 0 && c.leavesOut(g) {
			end()
			continue
		}
		live := g.liveBytes()
		mostlyDead := g.isMostlyDead(live)
		batches := int(min(g.live, uint64(g.index.Batches))) // a rewrite has their index in memory
		small := live < s.opts.SegmentBytes/4 && batches < s.maxIndexed()/4
		if g.live > 0 && (live > room || !mostlyDead && (!small || alarmed)) {
			end()
			continue
		}
		if g.index.LastSeq > free {
			if mostlyDead {
				blocked += g.size - live
			}
			end()
			continue
		}
		if g.live == 0 {
			dead = append(dead, g)
			end()
			continue
		}
		if !tight && g.drain.endsWithin(s.opts.drainPatience, g.live, now) && !disk.isNearlyFull() {
			c.recheckAt = now.Add(settleTime / 4)
			end()
			continue
		}
		// The live bytes are an estimate. The sizes keep the new file within the format's limit.
		if runLive+live > limit || runSize+g.size > maxSegmentBytes || runBatches+batches > s.maxIndexed() {
			end()
		}
		run = append(run, g)
		runLive += live
		runSize += g.size
		runBatches += batches
		runDeadMost = runDeadMost || mostlyDead
	}
	end()
	if blocked > 4*s.stats.checkpointBytes.Load() && blocked > s.opts.SegmentBytes/2 || blocked > 0 && (s.idle() || tight) {
		c.awaitCheckpoint()
	}
	return dead, rewrite
}

// awaitCheckpoint asks for a checkpoint, whose end wakes the cleaner.
func (c *cleaner) awaitCheckpoint() {
	c.waitsForCheckpoint.Store(true)
	c.s.checkpoints.wake()
}

// smallRun is how many small neighbours are copied into one segment: each byte is copied once each
// time the log grows by this factor.
const smallRun = 4

// idle reports whether nothing was ordered since the newest checkpoint: what waits for another one
// would wait for long.
func (s *Store) idle() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.st.Seq == s.checkpoints.newest.Load()
}

// removeDead removes segments with nothing live.
func (c *cleaner) removeDead(dead []*sealedSegment) error {
	s := c.s
	for _, g := range dead {
		s.mu.Lock()
		s.segs.replace([]*sealedSegment{g}, nil)
		s.mu.Unlock()
		s.stats.removedSegments.Add(1)
		s.stats.reclaimedBytes.Add(g.size)
	}
	return s.retire(dead)
}
