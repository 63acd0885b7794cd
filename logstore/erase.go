package logstore

import (
	"cmp"
	"errors"
	"fmt"
	"sort"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

const (
	// erasePasses is how many passes begin within Options.EraseAfter. A deletion waits for the next
	// pass, which then has two thirds of the time to finish.
	erasePasses = 3
	// eraseRetry is the pause before a pass returns to the files that it could not erase.
	eraseRetry = 2 * time.Second
)

// eraser removes deleted data from the log's files by the deadline of Options.EraseAfter. Each pass
// seals the active segment, replaces both checkpoints, and rewrites the segments that hold deleted
// data. It runs in steps in the cleaner's goroutine, so that ordinary cleaning continues.
type eraser struct {
	c       *cleaner
	pass    *erasePass // nil between passes
	nextAt  time.Time
	doneSeq uint64 // deletions up to this entry have been erased
	status  atomic.Pointer[eraseStatus]

	outcomes retryLog // logs failed rewrites
}

type erasePass struct {
	began   time.Time
	seq     uint64 // the last entry when the pass began
	st      *state // captured once the segment holding seq is sealed
	next    uint64 // the lowest segment id that is not visited yet
	failed  error  // the first failure among the visited segments
	retryAt time.Time
}

type eraseStatus struct {
	until   time.Time // start of the last complete pass, or the time of Open
	blocker error
}

var errEraseIsSlow = errors.New("rewriting the segments takes too long")

// ErasureOverdue returns the cause if the log's files may hold data that was deleted more than
// Options.EraseAfter ago, and nil otherwise. The time counts from Open, unless the first pass
// fails.
func (s *Store) ErasureOverdue() error {
	status := s.cleaner.eraser.status.Load()
	if s.opts.EraseAfter <= 0 || time.Since(status.until) <= s.opts.EraseAfter {
		return nil
	}
	return cmp.Or(s.Failure(), status.blocker, errEraseIsSlow)
}

func (e *eraser) init(c *cleaner) {
	e.c = c
	e.outcomes = retryLog{s: c.s, task: "erasing deleted data", meanwhile: "will retry"}
	e.status.Store(&eraseStatus{until: time.Now()})
}

// step begins a pass if one is due, and continues it by at most one rewrite.
func (e *eraser) step(now time.Time) {
	s := e.c.s
	if s.opts.EraseAfter <= 0 {
		return
	}
	// Replace a pass that is only retrying failures, so that one bad file does not delay erasing
	// later deletions.
	if !now.Before(e.nextAt) && (e.pass == nil || !e.pass.retryAt.IsZero()) {
		e.pass, e.nextAt = &erasePass{began: now, seq: s.LastSeq()}, now.Add(s.opts.EraseAfter/erasePasses)
	}
	p := e.pass
	if p == nil || now.Before(p.retryAt) {
		return
	}
	if p.seq != e.doneSeq {
		if blocker := e.advance(p); blocker != nil {
			e.status.Store(&eraseStatus{e.status.Load().until, blocker})
			return
		}
	}
	e.pass, e.doneSeq = nil, p.seq
	e.status.Store(&eraseStatus{until: p.began})
}

// advance continues the pass. It returns nil if the pass is complete, and otherwise the reason.
func (e *eraser) advance(p *erasePass) error {
	s := e.c.s
	if p.st == nil {
		if err := e.seal(p); err != nil {
			return err
		}
	}
	if s.checkpoints.oldest.Load() < p.st.Seq {
		e.c.awaitCheckpoint()
		return errors.New("the checkpoints have not been replaced")
	}
	for began := time.Now(); ; {
		g := e.nextSegment(p)
		if g == nil {
			break
		}
		isRewritten, err := e.erase(g, p.st)
		if err != nil {
			p.failed = cmp.Or(p.failed, fmt.Errorf("erasing in %s: %w", g.name, err))
		}
		if !isRewritten { // otherwise the copy, which has the same id, is checked next
			p.next = g.header.ID + 1
		}
		if isRewritten || time.Since(began) >= surveyStep {
			e.c.wake()
			return cmp.Or(p.failed, errEraseIsSlow)
		}
	}
	err := cmp.Or(p.failed, e.checkRemoved())
	if p.failed != nil {
		if e.doneSeq == 0 { // the deletions before Open may be of any age
			e.status.Store(&eraseStatus{blocker: err})
		}
		p.next, p.failed = 0, nil
		p.retryAt = time.Now().Add(max(eraseRetry, s.opts.EraseAfter/100)) // a retry reads all indexes
	} else if err != nil {
		p.retryAt = time.Now().Add(eraseRetry)
	}
	return err
}

// seal sets p.st once all entries from before the pass are in sealed segments.
func (e *eraser) seal(p *erasePass) error {
	s := e.c.s
	isOld := func(g *openSegment) bool { return g != nil && g.firstSeq != 0 && g.firstSeq <= p.seq }
	s.mu.Lock()
	isActive := isOld(s.segs.active)
	if !isActive && !isOld(s.segs.sealing) {
		p.st = s.st.snapshot()
	}
	s.mu.Unlock()
	switch {
	case p.st != nil:
		return nil
	case s.diskFull.Load(): // deletions need the space that is left in the segment
		return vfs.ErrNoSpace
	case isActive:
		s.sealActive()
	}
	return errors.New("the active segment has not been sealed")
}

// nextSegment returns the next segment to visit, or nil. A segment with later entries than p.st was
// written or rewritten after the pass began, so it holds nothing that was deleted before.
func (e *eraser) nextSegment(p *erasePass) *sealedSegment {
	s := e.c.s
	s.mu.RLock()
	defer s.mu.RUnlock()
	sealed := s.segs.sealed
	i := sort.Search(len(sealed), func(i int) bool { return sealed[i].header.ID >= p.next })
	if i == len(sealed) || sealed[i].index.LastSeq > p.st.Seq {
		return nil
	}
	return sealed[i]
}

// erase rewrites the segment if it holds data that is deleted in the state.
func (e *eraser) erase(g *sealedSegment, st *state) (isRewritten bool, err error) {
	c := e.c
	if c.mustSkip(g) {
		return false, errors.New("the file is damaged, or its last rewrite has failed")
	}
	if holds, err := e.holdsDeleted(g, st); err != nil || !holds {
		c.s.noteDamage(err)
		return false, err
	}
	need := g.size
	if g.counted {
		need = g.liveBytes()
	}
	if c.s.diskFull.Load() || need > c.s.space().copyFreeSpace() {
		return false, vfs.ErrNoSpace
	}
	err = c.clean([]*sealedSegment{g}, false)
	e.outcomes.note(err)
	return err == nil, err
}

// checkRemoved returns an error while obsolete log files are still on the disk.
func (e *eraser) checkRemoved() error {
	s := e.c.s
	if left := s.leftovers.find(func(*leftover) bool { return true }); len(left) > 0 {
		return fmt.Errorf("%s cannot be removed", left[0].name)
	}
	if files, _ := s.pins.held(); files > 0 {
		return fmt.Errorf("a backup, snapshot or joining node is still copying %d old files", files)
	}
	return nil
}
