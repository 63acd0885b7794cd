package logstore

import (
	"errors"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/logstore/datadir"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// cleaningReserveName is the placeholder file that reserves disk space for cleaning.
const cleaningReserveName = datadir.CleaningReserve

// cleaningReserve is disk space that the store reserves as its log grows. The cleaner must copy a
// segment's live records before it can free the segment. Without a reserve, a few live records per
// segment could keep the disk full forever (docs/internals/cleaning.md#a-full-disk).
type cleaningReserve struct {
	s *Store
	// mu is held while the cleaner uses the space and while a segment file is made, so that no new
	// segment takes the space.
	mu     sync.Mutex
	isLent atomic.Bool // a rewrite is using the space, which must not clear a disk alarm

	reviewedAt time.Time
}

func (r *cleaningReserve) path() string { return filepath.Join(r.s.dir, cleaningReserveName) }

func (r *cleaningReserve) held() int64 { return r.s.allocated(cleaningReserveName) }

// adjust gives the reserve the size that the log needs. It does not wait for the disk to fill,
// because another program may fill it at any time. The caller holds mu.
func (r *cleaningReserve) adjust() {
	s := r.s
	disk := s.space()
	if !disk.isKnown || s.opts.Offline { // offline tools do not know the configured limits
		return
	}
	held, margin := r.held(), s.FreeSpace().Min
	freeSpace := max(0, held+disk.free-margin-margin/alarmSlack)
	want := r.needed(freeSpace)
	if want < held/2 {
		r.release()
		held = 0
	}
	if s.allocated(reserveName) < s.reserveBytes() {
		freeSpace -= 2 * s.reserveBytes() // deletions used up their reserve, and need this space
	}
	r.grow(held, min(want, freeSpace))
}

// review adjusts the reserve periodically. Creating a segment also adjusts it, but a log that has
// shrunk may never create another.
func (r *cleaningReserve) review() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.adjust()
	r.reviewedAt = time.Now()
}

// yield shrinks the reserve at startup if the disk cannot fit a small segment. Deletions need that
// segment, and without them there is nothing to clean. A running store never does this, because
// replicated appends would consume the whole reserve.
func (r *cleaningReserve) yield() {
	s, need := r.s, 2*r.s.smallestSegment()
	if disk := s.space(); disk.isBelow(need) && !s.opts.Offline {
		r.shrink(max(0, r.held()-(need-disk.free)))
	}
}

// needed returns the required size of the reserve, given that the log can grow by room bytes.
func (r *cleaningReserve) needed(freeSpace int64) int64 {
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
	if freeSpace < 2*s.opts.SegmentBytes {
		size += freeSpace // the next segment may be the last one
	} else if size < s.opts.SegmentBytes/4 {
		return 0
	}
	return min(s.opts.SegmentBytes-s.opts.SegmentBytes/minDeadDivisor, size/8)
}

// lend releases the reserved space, calls rewrite, and reserves the space again.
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

// grow enlarges the reserve file. It retries with smaller sizes, because a file system may allocate
// less than it reports as free.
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
	if err := r.s.removeIfExists(cleaningReserveName); err != nil {
		r.s.opts.log.Warnf("releasing the disk space that is reserved for cleaning: %v", err)
	}
}
