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
	// cleanInterval is how often the cleaner checks for new deletions while the log is written.
	cleanInterval = 100 * time.Millisecond
	// failurePause is how long an otherwise idle cleaner waits before retrying after a failure.
	failurePause = time.Second
	// skipFor is how long segments whose rewrite failed are skipped, counted from the latest failure.
	skipFor = time.Minute
)

// cleaner is the goroutine that counts each segment's live offsets and reclaims disk space. It
// removes segments without live records, and rewrites small or mostly dead segments into a new
// file.
//
// A file is removed only when no retained checkpoint needs it for replay, and the deletions that
// emptied it are durable. Every live record is therefore always in a file or in a bucket object
// (local_start.go), even after a crash.
type cleaner struct {
	s         *Store
	kick      chan struct{}
	buf       Buffer
	scattered int64 // offsets freed since the last count, but not yet subtracted from the live counts
	skip      map[string]bool
	skipUntil time.Time
	survey    survey
	eraser    eraser
	reserve   cleaningReserve

	nextResort  time.Time // lastResort does nothing before this time
	recheckAt   time.Time // when to revisit postponed segments, or zero
	noFitWarned time.Time

	// copying is held while a rewrite uses extra disk space. The ordering goroutine may need that
	// space for a new segment, so waiting for that goroutine with copying held can deadlock.
	copying sync.Mutex
	// A new segment is waiting for the rewrite, which then ignores Options.CleanRate.
	blocksNewSegment atomic.Bool

	rescanAt  time.Time // when to recount all segments because a failed read lost deletions, or zero
	rescanErr error     // why the last recount skipped a segment

	appliedLocalStarts       *keptLocalStarts // the live counts exclude offsets below these local start offsets
	nextLocalStartCheckpoint time.Time

	// waitsForCheckpoint is set while a checkpoint still needs a segment that could be cleaned.
	waitsForCheckpoint atomic.Bool
}

func (c *cleaner) init(s *Store) {
	c.s, c.kick, c.skip = s, make(chan struct{}, 1), map[string]bool{}
	c.reserve.s = s
	c.eraser.init(c)
}

func (c *cleaner) wake() {
	select {
	case c.kick <- struct{}{}:
	default:
	}
}

func (c *cleaner) run() {
	defer c.s.tasks.Done()
	t := tick.NewPoller(cleanInterval, &c.s.changes)
	outcomes := retryLog{s: c.s, task: "cleaning", meanwhile: "continuing with other segments"}
	c.wake()
	for {
		kicked := false
		select {
		case <-c.s.stopTasks:
			return
		case <-t.Raised:
			t.Hurry()
			continue
		case <-c.kick:
			kicked = true
		case now := <-t.C:
			t.Next()
			c.s.pins.releaseIfDiskLow()
			c.requestLocalStartCheckpoint(now)
			if now.Sub(c.reserve.reviewedAt) > c.s.opts.spareRetention/2 {
				c.reserve.review()
			}
			c.s.spares.note(now)
			if err := c.s.spares.trim(now); err != nil {
				c.s.opts.log.Warnf("removing a spare segment file: %v", err)
			}
			for _, name := range c.s.leftovers.retry(now) {
				c.s.opts.log.Infof("removed %s after an earlier failure", name)
				kicked = true // a rewrite may have been waiting for this removal or for the freed space
			}
		}
		if c.s.Failure() != nil {
			return
		}
		c.healAll(time.Now())
		c.eraser.step(time.Now())
		if !kicked && !c.hasWork() {
			continue
		}
		t.Hurry() // the round may leave work for the next one
		err := c.round()
		if vfs.IsNoSpace(err) {
			c.nextResort = time.Now().Add(diskFullPause)
			// Disk space can become free without notification.
			c.recheckAt = cmp.Or(c.recheckAt, time.Now().Add(skipFor))
		}
		c.s.noteDamage(err)
		if err != nil || len(c.skip) == 0 {
			// A round that skips segments does not prove that cleaning works again.
			outcomes.note(err)
		}
		c.s.stats.cleaningRounds.Add(1)
	}
}

// hasWork reports whether anything was deleted or released since the last round, or whether
// postponed work can resume.
func (c *cleaner) hasWork() bool {
	if c.survey.isPending && c.maySurvey() || c.isRescanDue() || c.isLastResortDue() || c.isSkipOver() {
		return true
	}
	if !c.recheckAt.IsZero() && time.Now().After(c.recheckAt) {
		return true
	}
	c.s.mu.RLock()
	defer c.s.mu.RUnlock()
	return c.s.freed.offsets > 0 || c.s.checkpoints.released.Load() != c.appliedLocalStarts
}

// round updates the live counts and cleans until nothing is left to do.
func (c *cleaner) round() error {
	for {
		c.healAll(time.Now()) // readers are waiting for repairs, and a round can be long
		c.recheckAt = time.Time{}
		if c.isSkipOver() {
			clear(c.skip)
		}
		// An orphaned copy may occupy the space needed for any rewrite.
		orphanErr := c.s.leftovers.clear(orphanCopy)
		seq, err := c.account()
		if err != nil {
			c.rescanAfter(measureRetry) // the consumed deletions are missing from the live counts
			return err
		}
		more := c.measure()
		dead, rewrite := c.choose()
		if len(dead) > 0 || len(rewrite) > 0 {
			// Make the counted deletions durable before acting on them.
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
		c.eraser.step(time.Now()) // under load, a round may never end
	}
}

// clean rewrites a run of segments. If the disk is full, it uses the reserve to rewrite the segment
// that needs the least space. After any other failure, the segments are skipped for a while.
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
			defer c.s.pins.releaseIfDiskLow() // a snapshot would pin the space needed to refill the reserve
			return c.rewrite(st, run, false)
		})
	}
	switch {
	case err == nil || vfs.IsNoSpace(err):
	case c.s.noteDamage(err) != nil:
		return nil // choose skips the file until it is repaired
	default:
		for _, g := range run {
			c.skip[g.name] = true
		}
		c.recheckAt, c.skipUntil = time.Now().Add(failurePause), time.Now().Add(skipFor)
	}
	return err
}

// minReclaimBytes is the minimum number of bytes that rewriting a single segment must reclaim.
const minReclaimBytes = 4 << 10

// isMostlyDead reports whether the segment is worth rewriting on its own, given its live bytes.
func (g *sealedSegment) isMostlyDead(live int64) bool {
	return live*2 <= g.size && g.size-live > minReclaimBytes
}

func (c *cleaner) isSkipOver() bool { return len(c.skip) > 0 && time.Now().After(c.skipUntil) }

// mustSkip reports whether the segment cannot be rewritten now.
func (c *cleaner) mustSkip(g *sealedSegment) bool { return c.skip[g.name] || c.s.damaged.has(g.name) }

// choose returns the segments without live records, and one run of adjacent segments to merge.
func (c *cleaner) choose() (dead, rewrite []*sealedSegment) {
	s := c.s
	s.mu.RLock()
	sealed := s.segs.sealed
	free := s.checkpoints.oldest.Load()
	s.mu.RUnlock()
	disk := s.space()
	freeSpace, alarmed := disk.copyFreeSpace(), s.alarmed()
	if s.diskFull.Load() {
		freeSpace = disk.freeForCopy()
	}
	now := time.Now()
	tight := s.diskFull.Load() || freeSpace < 2*s.opts.SegmentBytes || now.Unix() < s.freeSpace.reclaimUntil.Load()
	limit := min(s.opts.SegmentBytes/8*7, freeSpace)
	var (
		run         []*sealedSegment
		runLive     int64
		runSize     int64
		runBatches  int
		runDeadMost bool
		blocked     int64 // bytes that cannot be reclaimed until the next checkpoint
	)
	end := func() {
		if rewrite == nil && (runDeadMost || len(run) >= smallRun) {
			rewrite = run
		}
		run, runLive, runSize, runBatches, runDeadMost = nil, 0, 0, 0, false
	}
	for _, g := range sealed {
		if !g.counted || g.live > 0 && c.mustSkip(g) {
			end()
			continue
		}
		live := g.liveBytes()
		mostlyDead := g.isMostlyDead(live)
		// A rewrite keeps the index of these batches in memory.
		batches := int(min(g.live, uint64(g.index.Batches)))
		small := live < s.opts.SegmentBytes/4 && batches < s.maxIndexed()/4
		if g.live > 0 && (live > freeSpace || !mostlyDead && (!small || alarmed)) {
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
		if !tight && g.drain.endsWithin(s.opts.drainHorizon, g.live, now) && !disk.isNearlyFull() {
			c.recheckAt = now.Add(settleTime / 4)
			end()
			continue
		}
		// Live bytes are only an estimate, so use file sizes to stay within the format's limit.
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

// awaitCheckpoint requests a checkpoint, which wakes the cleaner when it completes.
func (c *cleaner) awaitCheckpoint() {
	c.waitsForCheckpoint.Store(true)
	c.s.checkpoints.wake()
}

// smallRun is how many adjacent small segments are merged at once. Each byte is then copied once
// whenever the log grows by this factor.
const smallRun = 4

// idle reports whether nothing was ordered since the latest checkpoint. In that case, the next
// checkpoint could be a long way off.
func (s *Store) idle() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.st.Seq == s.checkpoints.newest.Load()
}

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
