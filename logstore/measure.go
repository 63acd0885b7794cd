package logstore

import (
	"slices"
	"time"

	"github.com/polylog-broker/polylog/logstore/segment"
)

// The share of a segment's offsets that are live says little about its bytes if batches are shared,
// if the records differ much in size, or if it has mostly keys. So the cleaner measures the bytes
// (docs/design/cleaning.md#measuring-dead-bytes).

const (
	// useBytes is roughly what a shard's use of a batch takes in the metadata and in the index.
	useBytes = 16

	surveyStep    = 10 * time.Millisecond // after which a survey begins no further segment
	surveyRest    = 30                    // times as long as its last step took
	surveyRestMax = 20 * time.Second
	measureRetry  = 5 * time.Second // after a segment could not be read
)

// measurement is what the cleaner found when it last measured a segment.
type measurement struct {
	live      uint64 // offsets at that time; 0: it was never measured
	deadBytes int64  // that rewriting the segment would give back
	at        time.Time
	err       error // of the last attempt
	retryAt   time.Time
}

// survey is the state of the pass that measures all segments that have changed.
type survey struct {
	next      uint64 // the id of the segment with which it goes on
	restUntil time.Time
	isPending bool // a segment waits for it
}

// hasChanged reports whether measuring the segment can tell something new. A rewritten file must
// have lost a record since, so that no measurement can have it rewritten again and again.
func (g *sealedSegment) hasChanged() bool {
	return g.live > 0 && g.live != g.measured.live && (g.header.Generation == 0 || g.live < g.offsets())
}

// needsMeasuringNow reports whether a rewrite of a segment with shared batches has probably become
// worth it. One with staged bytes needs no deletion for that, because most of them may be unused.
// After a measurement, a quarter of the offsets that it saw must go before the next.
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
		if !g.needsMeasuringNow() || c.leavesOut(g) || began.Before(g.measured.retryAt) {
			continue
		}
		c.measureSegment(g)
		if time.Since(began) >= surveyStep {
			c.survey.isPending = true // in case the round fails before it comes back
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

// maySurvey reports whether the survey has rested, or the disk leaves no time for that.
func (c *cleaner) maySurvey() bool {
	return c.s.isShortOfRoom() || !time.Now().Before(c.survey.restUntil)
}

// stepSurvey takes the segments in turns, so that a few busy ones cannot keep the others waiting.
func (c *cleaner) stepSurvey(sealed []*sealedSegment) {
	v, began, mayBegin := &c.survey, time.Now(), c.maySurvey()
	v.isPending = false
	first := max(0, slices.IndexFunc(sealed, func(g *sealedSegment) bool { return g.header.ID >= v.next }))
	for i := range sealed {
		g := sealed[(first+i)%len(sealed)]
		if !g.hasChanged() && g.measured.err == nil || g.live == 0 || c.leavesOut(g) {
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

// measureSegment finds out how many bytes a rewrite would give back. A failure stays with the
// segment until the next attempt, and does not keep the others from being cleaned.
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
		unsure batchUses // only the batches that may be shared or partly dead take memory
	)
	err := walkLive(s.files, g, st, c.floors(), func(l segment.Loc, live int64, runs []Range) {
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
