package logstore

import (
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/polylog-broker/polylog/logstore/datadir"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// reserveName is a placeholder file that reserves space for a full disk, because deletions and
// checkpoints need a little space before they can free any.
const reserveName = datadir.Reserve

// reserveBytes returns the size of three minimum segments. One receives deletions, while the
// previous two wait for the checkpoints that allow their removal.
func (s *Store) reserveBytes() int64 { return 3 * s.smallestSegment() }

// smallestSegment returns the minimum size of a new segment file on a nearly full disk.
func (s *Store) smallestSegment() int64 { return max(minSegmentBytes, s.opts.SegmentBytes/128) }

// holdReserve allocates the reserve file, if it is not allocated already.
func (s *Store) holdReserve() error { return s.reserve(reserveName, s.reserveBytes()) }

// reserveOnClose reserves what it can when a store closes on a full disk. Another program could
// otherwise take the space that consumers need after the next start.
func (s *Store) reserveOnClose() {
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

// beginEmergency releases the reserve. Until endEmergency succeeds, only transactions that free
// space are accepted.
func (o *orderer) beginEmergency() {
	o.emergency, o.retry = true, time.Time{}
	if o.asked { // discard a disk-full result from before the release, which would fail a deletion
		p := <-o.s.prepared
		o.next, o.asked = p.seg, false
		if p.err != nil && !vfs.IsNoSpace(p.err) {
			o.s.fail("creating a segment file", p.err)
		}
	}
	if err := o.s.removeIfExists(reserveName); err != nil {
		o.s.opts.log.Warnf("releasing the reserved disk space: %v", err)
	}
}

// endEmergency tries to allocate the reserve again. It returns a *DiskFullError if there is not
// enough space.
func (o *orderer) endEmergency() error {
	if time.Now().Before(o.retryReserve) {
		return o.full
	}
	err := o.s.holdReserve()
	switch {
	case err == nil:
		o.emergency = false
		o.clearDiskFull()
		return nil
	case vfs.IsNoSpace(err):
		// A segment needs less room than the reserve, so deletions must not wait for this retry.
		o.retryReserve = time.Now().Add(fullRetry)
		return o.full
	}
	o.s.fail("reserving disk space", err)
	return o.s.Failure()
}

// pollFreeSpace clears the disk-full state once clearly more is free than when the disk filled. The
// threshold excludes the released reserve, which is only for transactions that free space.
func (o *orderer) pollFreeSpace() {
	s := o.s
	if s.space().free < o.freeWhenFull+2*s.reserveBytes() || s.failure.Load() != nil {
		return
	}
	if o.emergency {
		_ = o.endEmergency() // on failure, the disk still counts as full
	} else if _, err := o.nextSegment(); err == nil {
		o.clearDiskFull()
	}
}

// clearDiskFull clears the disk-full state, unless the reserve is still in use.
func (o *orderer) clearDiskFull() {
	if o.full == nil || o.emergency {
		return
	}
	o.full = nil
	o.s.diskFull.Store(false)
	o.s.cleaner.wake() // retry rewrites that did not fit
	o.s.opts.log.Infof("there is room on the disk again")
}
