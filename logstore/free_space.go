package logstore

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// The disk alarm refuses new messages while less than Options.FreeMin bytes are free. That margin
// is for writes that free space (acknowledgements, checkpoints, cleaning), and for other programs
// on the same disk.

// freeSpaceInterval is how often the free space is measured while the log is written.
const freeSpaceInterval = 50 * time.Millisecond

// The alarm clears once free space exceeds its limit by 1/alarmSlack.
const alarmSlack = 16

// FreeSpace describes a disk's free space and alarm state.
type FreeSpace struct {
	Free int64 `json:"free_bytes"`
	// Min is the alarm threshold: Options.FreeMin plus the size of a checkpoint, or 0 if disabled.
	Min int64 `json:"free_min_bytes"`
	// Alarm is set below Min, and cleared a little above it.
	Alarm bool `json:"alarm"`
}

// Refusal returns the *DiskFullError for a transaction that adds records, or nil if the disk takes
// them. A transaction that moves records may use a quarter of the margin. where names the disk.
func (r FreeSpace) Refusal(where string, moves bool) error {
	if !r.Alarm || moves && r.Free >= r.Min-r.Min/4 {
		return nil
	}
	return &DiskFullError{Dir: where, Err: fmt.Errorf("%w: %d MiB are free, and %d MiB must stay free",
		vfs.ErrNoSpace, r.Free>>20, r.Min>>20)}
}

// freeSpaceWatch holds the latest free space measurement, and pending requests to reclaim space.
type freeSpaceWatch struct {
	last atomic.Pointer[FreeSpace] // nil without Options.FreeMin
	// sealWanted asks the ordering goroutine to end the active segment.
	sealWanted atomic.Bool
	// reclaimUntil is the Unix time up to which the cleaner works as on a nearly full disk.
	reclaimUntil atomic.Int64
}

// FreeSpace returns the state of the store's disk.
func (s *Store) FreeSpace() FreeSpace {
	if r := s.freeSpace.last.Load(); r != nil {
		return *r
	}
	return FreeSpace{Free: s.space().free}
}

// alarmed reports whether the store's own disk alarm is set.
func (s *Store) alarmed() bool {
	r := s.freeSpace.last.Load()
	return r != nil && r.Alarm
}

// isLowOnSpace reports whether low space on the local disk blocks new messages.
func (s *Store) isLowOnSpace() bool { return s.alarmed() || s.diskFull.Load() }

// refusesMessages reports whether low disk space on any node blocks new messages.
func (s *Store) refusesMessages() bool {
	if s.follower != nil && s.follower.seq.DiskAlarm() {
		return true
	}
	return s.isLowOnSpace() || s.stuck.Load() != nil
}

// admit applies the disk alarm to a request. It comes before the request is ordered, because an
// entry of a replicated log cannot be refused any more.
func (s *Store) admit(ctx context.Context, r *request) error {
	freeSpace := s.freeSpace.last.Load()
	if freeSpace == nil || !freeSpace.Alarm && s.follower == nil || r.freesSpace() || r.txn.batches() == 0 {
		return nil
	}
	moves := r.txn.Moves || r.txn.FreesSpace
	if s.follower != nil {
		return s.follower.seq.Admit(ctx, r.size, moves)
	}
	return freeSpace.Refusal(s.dir, moves)
}

func (s *Store) watchFreeSpace() {
	defer s.tasks.Done()
	t := tick.NewPoller(freeSpaceInterval, &s.changes)
	for {
		select {
		case <-s.stopTasks:
			return
		case <-t.Raised:
			t.Hurry()
		case <-t.C:
			t.Next()
			s.measureFreeSpace()
			if s.alarmed() {
				t.Hurry() // the log is idle only because publishers wait
			}
		}
	}
}

// measureFreeSpace sets or clears the alarm. It does nothing if the file system does not report
// free space.
func (s *Store) measureFreeSpace() {
	wasLent := s.cleaner.reserve.isLent.Load()
	disk := s.space()
	if !disk.isKnown {
		return
	}
	free := disk.free
	if last := s.freeSpace.last.Load(); last != nil && (wasLent || s.cleaner.reserve.isLent.Load()) {
		free = min(free, last.Free) // do not count space lent to a rewrite as free
	}
	was := s.alarmed()
	r := FreeSpace{Free: free, Min: s.opts.FreeMin + s.stats.checkpointBytes.Load()}
	r.Alarm = free < r.Min || was && free < r.Min+r.Min/alarmSlack
	s.freeSpace.last.Store(&r)
	switch {
	case r.Alarm && !was:
		s.opts.log.Warnf("disk alarm: %d MiB are free in %s, and %d MiB must stay free; publishers are blocked",
			r.Free>>20, s.dir, r.Min>>20)
		// Sealing gives back the segment's unused space, and lets its dead records be cleaned.
		s.sealActive()
		s.cleaner.wake()
	case was && !r.Alarm:
		s.opts.log.Infof("the disk alarm is over: %d MiB are free in %s", r.Free>>20, s.dir)
		s.cleaner.wake() // retry rewrites that did not fit
	}
}

// Reclaim makes the cleaner work for the next few seconds as if disk space were low. That makes a
// later Snapshot smaller.
func (s *Store) Reclaim() {
	s.freeSpace.reclaimUntil.Store(time.Now().Unix() + 10)
	s.mu.RLock()
	large := s.segs.active != nil && int64(s.segs.active.pos) > s.opts.SegmentBytes/16
	s.mu.RUnlock()
	if large {
		s.sealActive()
	}
	s.cleaner.wake()
}

// sealActive asks the ordering goroutine to seal the active segment, without waiting.
func (s *Store) sealActive() {
	s.freeSpace.sealWanted.Store(true)
	s.submitQueue.wake()
}
