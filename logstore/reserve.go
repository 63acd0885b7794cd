package logstore

import (
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/polylog-broker/polylog/internal/datadir"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// reserveName is a file of zeros that nobody reads. It sets space aside for a full disk, because
// deletions and checkpoints need a little space before they can free any.
const reserveName = datadir.Reserve

// reserveBytes is room for three of the smallest segments: one is filled with deletions while those
// before it wait for the checkpoints that let them go.
func (s *Store) reserveBytes() int64 { return 3 * s.smallestSegment() }

// smallestSegment is the least that a segment file is made with on a nearly full disk.
func (s *Store) smallestSegment() int64 { return max(minSegmentBytes, s.opts.SegmentBytes/128) }

// holdReserve puts the space aside, unless it is already.
func (s *Store) holdReserve() error { return s.reserve(reserveName, s.reserveBytes()) }

// holdRest reserves what it can when a store closes on a full disk. Another program could otherwise
// take the room that consumers need after the next start.
func (s *Store) holdRest() {
	size := s.reserveBytes()
	for s.diskFull.Load() && size >= minSegmentBytes && vfs.IsNoSpace(s.reserve(reserveName, size)) {
		size -= size / 4
	}
}

func (s *Store) reserve(name string, bytes int64) error {
	path := filepath.Join(s.dir, name)
	f, err := s.fs.OpenWrite(path)
	if errors.Is(err, fs.ErrNotExist) {
		f, err = s.fs.Create(path)
	}
	if err != nil {
		return err
	}
	err = f.Preallocate(bytes)
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	return err
}

// beginEmergency gives the reserve to the transactions that make room. From here on no others are
// taken.
func (o *orderer) beginEmergency() {
	o.emergency, o.retry = true, time.Time{}
	if o.asked { // a failure from before the release must not refuse a deletion
		p := <-o.s.prepared
		o.next, o.asked = p.seg, false
		if p.err != nil && !vfs.IsNoSpace(p.err) {
			o.s.fail("making a segment file", p.err)
		}
	}
	if err := o.s.removeIfThere(reserveName); err != nil {
		o.s.opts.log.Warnf("releasing the reserved disk space: %v", err)
	}
}

// endEmergency puts the reserve aside again if there is room for it, and else returns that the disk
// is full.
func (o *orderer) endEmergency() error {
	if time.Now().Before(o.retryReserve) {
		return o.full
	}
	err := o.s.holdReserve()
	switch {
	case err == nil:
		o.emergency = false
		o.roomAgain()
		return nil
	case vfs.IsNoSpace(err):
		// A segment needs less room than the reserve, so deletions must not wait for this retry.
		o.retryReserve = time.Now().Add(fullRetry)
		return o.full
	}
	o.s.fail("reserving disk space", err)
	return o.s.Failure()
}

// lookForRoom ends the state of a full disk if clearly more is free than at its beginning. Giving
// up the reserve frees some bytes too, and those must stay with the transactions that make room.
func (o *orderer) lookForRoom() {
	s := o.s
	if s.space().free < o.freeWhenFull+2*s.reserveBytes() || s.failure.Load() != nil {
		return
	}
	if o.emergency {
		_ = o.endEmergency() // the disk stays full then
	} else if _, err := o.nextSegment(); err == nil {
		o.roomAgain()
	}
}

// roomAgain forgets that the disk was full.
func (o *orderer) roomAgain() {
	if o.full == nil || o.emergency {
		return
	}
	o.full = nil
	o.s.diskFull.Store(false)
	o.s.cleaner.wake() // it may have left segments whose copy did not fit
	o.s.opts.Logf("there is room on the disk again")
}
