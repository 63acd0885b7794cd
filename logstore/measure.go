package logstore

import (
	"slices"
	"time"

	"github.com/polylog-broker/polylog/logstore/segment"
)

// A segment's fraction of live offsets is a poor estimate of its live bytes if batches are shared,
// record sizes vary widely, or the segment holds mostly key updates. So the cleaner measures the
// bytes (docs/internals/cleaning.md#measuring-dead-bytes).

const (
	// useBytes is about the metadata and index overhead per shard that references a batch.
	useBytes = 16

	surveyStep    = 10 * time.Millisecond // time budget for one survey step
	surveyRest    = 30                    // pause after a step, as a multiple of its duration
	surveyRestMax = 20 * time.Second
	measureRetry  = 5 * time.Second // delay after a read error
)

// measurement is what the cleaner found when it last measured a segment.
type measurement struct {
	live      uint64 // live offsets when measured; 0 if never measured
	deadBytes int64  // bytes that a rewrite would reclaim
	at        time.Time
	err       error // error from the last attempt
	retryAt   time.Time
}

// survey is the state of the pass that measures all segments that have changed.
type survey struct {
	next      uint64 // id of the segment to resume from
	restUntil time.Time
	isPending bool // a segment still needs measuring
}

// hasChanged reports whether the segment's measurement is out of date. A rewritten file qualifies
// only after a further deletion, which prevents an endless cycle of rewrites.
func (g *sealedSegment) hasChanged() bool {
	return g.live > 0 && g.live != g.measured.live && (g.header.Generation == 0 || g.live < g.offsets())
}

// needsMeasuringNow reports whether a segment with shared batches is probably worth rewriting by
// now. A segment with staged bytes qualifies without deletions, because most of those bytes may be
// unused. It is measured again only after a quarter of its live offsets are deleted.
func (g *sealedSegment) needsMeasuringNow() bool {
	return g.header.Shares && g.live > 0 && (g.live*2 <= g.offsets() || g.header.Staged) &&
		(g.measured.live == 0 || g.live*4 <= g.measured.live*3)
}

// measure measures the segments that cannot wait, and then takes a step of the survey. more means
// that it has stopped early, so that the caller can clean in between.
func (c *cleaner) measure() (more bool) {
	c.s.mu.RLock()
	sealed := c.s.segs.sealed
	c.s.mu.RUnlock()
	began := time.Now()
	for _, g := range sealed {
		if !g.needsMeasuringNow() || c.mustSkip(g) || began.Before(g.measured.retryAt) {
			continue
		}
		c.measureSegment(g)
		if time.Since(began) >= surveyStep {
			c.survey.isPending = true // resume later even if this round fails
			return true
		}
	}
	c.stepSurvey(sealed)
	return false
}

// measureFailure returns why a segment still waits for its measurement, or nil.
func (c *cleaner) measureFailure() error {
	c.s.mu.RLock()
	defer c.s.mu.RUnlock()
	for _, g := range c.s.segs.sealed {
		if g.measured.err != nil && g.live > 0 {
			return g.measured.err
		}
	}
	return nil
}

// maySurvey reports whether the pause between survey steps is over. Low disk space skips the pause.
func (c *cleaner) maySurvey() bool {
	return c.s.isLowOnSpace() || !time.Now().Before(c.survey.restUntil)
}

// stepSurvey measures changed segments in round-robin order, so that busy segments cannot starve
// the others.
func (c *cleaner) stepSurvey(sealed []*sealedSegment) {
	v, began, mayBegin := &c.survey, time.Now(), c.maySurvey()
	v.isPending = false
	first := max(0, slices.IndexFunc(sealed, func(g *sealedSegment) bool { return g.header.ID >= v.next }))
	for i := range sealed {
		g := sealed[(first+i)%len(sealed)]
		if !g.hasChanged() && g.measured.err == nil || g.live == 0 || c.mustSkip(g) {
			continue
		}
		if !mayBegin || began.Before(g.measured.retryAt) {
			v.isPending = true
			continue
		}
		c.measureSegment(g)
		took := time.Since(began)
		v.next, v.restUntil = g.header.ID+1, time.Now().Add(min(surveyRest*took, surveyRestMax))
		mayBegin = took < surveyStep
	}
}

// measureSegment computes how many bytes a rewrite would reclaim. An error is stored in the segment
// until the next attempt, and does not block cleaning other segments.
func (c *cleaner) measureSegment(g *sealedSegment) {
	kept, err := c.keptBytes(g)
	c.s.noteDamage(err)
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	if err != nil {
		g.measured.err, g.measured.retryAt = err, time.Now().Add(measureRetry)
		c.survey.isPending = true
		return
	}
	g.measured = measurement{live: g.live, deadBytes: max(0, g.size-kept), at: time.Now()}
}

// keptBytes returns about how large a rewrite of the segment would be.
func (c *cleaner) keptBytes(g *sealedSegment) (int64, error) {
	s := c.s
	s.mu.Lock()
	st := s.st.snapshot()
	s.mu.Unlock()
	var (
		kept   int64
		unsure batchUses // to save memory, only batches that may be shared or partly dead
	)
	err := walkLive(s.files, g, st, c.localStarts(), func(l segment.Loc, live int64, runs []Range) {
		switch {
		case live == 0:
		case live == int64(l.Span) && !g.header.Shares:
			kept += useBytes + int64(l.Size)
		default:
			kept += useBytes
			unsure.add(l, runs)
		}
	})
	if err != nil {
		return 0, err
	}
	unsure.sort()
	var t thinner
	for uses := range byBatch(unsure.list) {
		select {
		case <-s.stopTasks:
			return 0, ErrClosed
		default:
		}
		runs, live := unsure.liveIn(uses)
		size, err := t.size(cachedReader{s.files, g.name}, &uses[0].Loc, runs, live)
		if err != nil {
			return 0, err
		}
		kept += size
	}
	return kept, nil
}
