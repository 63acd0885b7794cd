package logstore

import (
	"errors"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/internal/datadir"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// cleaningReserveName is a file of zeros that nobody reads, like the reserve for deletions.
const cleaningReserveName = datadir.CleaningReserve

// cleaningReserve is disk space that a store puts aside as its log grows. The cleaner needs room
// for a copy before it can give any back, so a few live records in each segment would otherwise
// keep the disk full for ever (docs/design/cleaning.md#a-full-disk).
type cleaningReserve struct {
	s *Store
	// mu is held while the cleaner uses the space and while a segment file is made, so that no new
	// segment takes the space.
	mu     sync.Mutex
	isLent atomic.Bool // the space does not end a disk alarm then

	reviewedAt time.Time
}

func (r *cleaningReserve) path() string { return filepath.Join(r.s.dir, cleaningReserveName) }

// held returns how many bytes are put aside.
func (r *cleaningReserve) held() int64 { return r.s.allocated(cleaningReserveName) }

// adjust gives the reserve the size that the log needs. It does not wait for the disk to fill,
// because another program may fill it at any time. The caller holds mu.
func (r *cleaningReserve) adjust() {
	s := r.s
	disk := s.space()
	if !disk.isKnown || s.opts.Offline { // such a program knows neither the margin nor the segments' size
		return
	}
	held, margin := r.held(), s.Room().Min
	room := max(0, held+disk.free-margin-margin/alarmSlack)
	want := r.needed(room)
	if want < held/2 {
		r.release()
		held = 0
	}
	if s.allocated(reserveName) < s.reserveBytes() {
		room -= 2 * s.reserveBytes() // deletions have had their reserve, and need what is free
	}
	r.grow(held, min(want, room))
}

// review adjusts the reserve between new segments. None may come after a log has shrunk.
func (r *cleaningReserve) review() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.adjust()
	r.reviewedAt = time.Now()
}

// yield gives up room for a small segment if a start finds none, because without deletions there
// would be nothing to clean. A running store does not, since replicated appends would take it all.
func (r *cleaningReserve) yield() {
	s, need := r.s, 2*r.s.smallestSegment()
	if disk := s.space(); disk.isBelow(need) && !s.opts.Offline {
		r.shrink(max(0, r.held()-(need-disk.free)))
	}
}

// needed returns the size of the reserve if the log has so many bytes to grow into.
func (r *cleaningReserve) needed(room int64) int64 {
	s := r.s
	var size int64
	s.mu.RLock()
	for _, g := range s.segs.sealed {
		size += g.size
	}
	if g := s.segs.active; g != nil {
		size += int64(g.pos)
	}
	s.mu.RUnlock()
	if room < 2*s.opts.SegmentBytes {
		size += room // the next segment may be the last one
	} else if size < s.opts.SegmentBytes/4 {
		return 0
	}
	return min(s.opts.SegmentBytes-s.opts.SegmentBytes/leastDeadShare, size/8)
}

// lend runs a rewrite with the space, and then puts it aside again.
func (r *cleaningReserve) lend(rewrite func() error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.isLent.Store(true)
	defer r.isLent.Store(false)
	if held := r.held(); held > 0 {
		r.release()
		defer r.grow(0, held)
	}
	return rewrite()
}

// grow enlarges the file as far as it can, because a file system may grant less than it calls free.
func (r *cleaningReserve) grow(from, to int64) {
	for step := r.s.smallestSegment(); to > from; to, step = to-step, 2*step {
		err := r.s.reserve(cleaningReserveName, to)
		if err == nil {
			return
		}
		r.shrink(from)
		if !vfs.IsNoSpace(err) { // a failed allocation may have taken all free space
			return
		}
	}
}

func (r *cleaningReserve) shrink(to int64) {
	if f, err := r.s.fs.OpenWrite(r.path()); err == nil {
		if err := errors.Join(f.Truncate(to), f.Close()); err != nil {
			r.s.opts.log.Warnf("shrinking the disk space that is reserved for cleaning: %v", err)
		}
	}
}

func (r *cleaningReserve) release() {
	if err := r.s.removeIfThere(cleaningReserveName); err != nil {
		r.s.opts.log.Warnf("releasing the disk space that is reserved for cleaning: %v", err)
	}
}
