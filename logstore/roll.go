package logstore

import (
	"cmp"
	"errors"
	"path/filepath"
	"time"

	"github.com/polylog-broker/polylog/logstore/segment"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// preparation is the result of creating and preallocating a segment file.
type preparation struct {
	seg *openSegment
	err error
}

// ask starts preparing the next segment file in the background.
func (o *orderer) ask() {
	o.asked = true
	o.s.prepare <- struct{}{}
}

// nextSegment returns the prepared segment. While the disk is full it does not wait, but retries
// periodically.
func (o *orderer) nextSegment() (*openSegment, error) {
	if o.next != nil {
		return o.next, nil
	}
	if !o.asked {
		if o.full != nil && time.Now().Before(o.retry) {
			return nil, o.full
		}
		o.ask()
	}
	var p preparation
	if o.full == nil || o.emergency {
		p = <-o.s.prepared
	} else {
		select {
		case p = <-o.s.prepared:
		default:
			return nil, o.full
		}
	}
	o.asked = false
	switch {
	case p.err == nil:
		o.next = p.seg
		return p.seg, nil
	case vfs.IsNoSpace(p.err):
		return nil, o.setDiskFull(p.err)
	}
	o.s.fail("creating a segment file", p.err)
	return nil, o.s.Failure()
}

func (o *orderer) setDiskFull(err error) error {
	if o.full == nil {
		o.s.opts.log.Errorf("the disk is full (%v): messages are refused until there is room", err)
		// The value is capped, because space may have been freed since the error.
		o.freeWhenFull = min(o.s.space().free, o.s.opts.SegmentBytes)
	}
	o.full, o.retry = &DiskFullError{Dir: o.s.dir, Err: err}, time.Now().Add(fullRetry)
	o.s.diskFull.Store(true)
	o.s.cleaner.wake()
	return o.full
}

// maxIndexed is about how many batches a segment may have, counted once for each shard. The index
// of an open segment takes 64 bytes for each, but a shared batch takes only a few in the file.
func (s *Store) maxIndexed() int { return int(max(s.opts.SegmentBytes/128, 2*MaxOps)) }

// isIndexFull reports whether the active segment must end although its file has space.
func (o *orderer) isIndexFull() bool {
	a := o.s.segs.active
	return a != nil && a.index.Len() >= o.s.maxIndexed()
}

// rollFor makes space for a request whose entry does not fit in the active segment, or refuses it.
func (o *orderer) rollFor(r *request) {
	err := o.roll(r)
	if err == nil {
		o.clearDiskFull()
		return
	}
	why := stopRoll
	if r.freesSpace() {
		why = o.orderLocked(r)
		if why == stopFlush {
			o.flush()
			why = o.orderLocked(r)
		}
	}
	if why == stopRoll && r.freesSpace() && o.full != nil && !o.emergency {
		o.beginEmergency()
		return
	}
	if why == stopRoll && r.delivered != nil && o.s.failure.Load() == nil {
		// A transaction that the sequencer has ordered cannot be refused, so it waits for space. The
		// cleaner can make that room only once the earlier deletions are on the disk.
		if o.s.durableSeq.Load() < o.s.st.Seq {
			o.g.force = true
			o.flush()
		}
		select {
		case <-time.After(fullRetry):
			return
		case <-o.s.closing:
			err, o.skipped = &UnknownOutcomeError{ErrClosed}, true
		}
	}
	if why != stopNone {
		o.refuseUnwritten(r, err)
	}
	o.answerDone()
	o.pending = o.pending[1:]
}

// refuseUnwritten rejects a request because no segment is available. On a full disk, a failed
// condition takes precedence over err. Creating something that already exists, as every startup
// does, then still returns a conflict.
func (o *orderer) refuseUnwritten(r *request, err error) {
	o.s.mu.Lock()
	defer o.s.mu.Unlock()
	o.refuse(r, err)
	if r.taken.Load() == requestTaken && vfs.IsNoSpace(err) {
		r.err = cmp.Or(o.s.st.Check(r.txn.If, r.txn.Do), err)
	}
}

func (o *orderer) orderLocked(r *request) stop {
	o.s.mu.Lock()
	defer o.s.mu.Unlock()
	return o.orderOne(r, true)
}

// roll makes a segment active that has space for the request.
func (o *orderer) roll(r *request) error {
	s := o.s
	if o.isBlockedByFullDisk(r) {
		return o.endEmergency()
	}
	need := segment.HeaderSize + int64(r.maxEntryBytes()) + indexReserve + int64(r.maxEntryBatches())*indexReservePerBatch
	need += need/16 + 64 // the segment's reserve for transactions that free space
	if a := s.segs.active; a != nil && a.firstSeq == 0 {
		return o.enlarge(a, need)
	}
	next, err := o.nextSegment()
	if err != nil {
		return err
	}
	if next.capacity < need {
		if err := o.enlarge(next, need); err != nil {
			return err
		}
	}
	o.next = nil
	s.spares.nextUsed()
	if s.segs.active == nil {
		s.mu.Lock()
		next.prevSeq = s.st.Seq
		s.segs.active = next
		s.mu.Unlock()
		return nil
	}
	o.complete(next)
	return nil
}

// complete submits the active segment for sealing, and activates next, which may be nil. It first
// waits for the previous seal, so that at most two indexes are in memory.
func (o *orderer) complete(next *openSegment) {
	s := o.s
	<-s.sealFree
	if s.failure.Load() != nil {
		s.sealFree <- struct{}{}
		return // unsealed segments stay readable through their in-memory indexes
	}
	s.mu.Lock()
	o.g.seg, o.g.last = s.segs.active, true
	s.segs.sealing, s.segs.active = s.segs.active, next
	if next != nil {
		next.prevSeq = s.st.Seq
	}
	s.mu.Unlock()
	o.flush()
}

// enlarge reserves more room for a segment that has no entry yet.
func (o *orderer) enlarge(seg *openSegment, need int64) error {
	err := seg.file.Preallocate(need)
	switch {
	case err == nil:
		seg.capacity = need
		return nil
	case vfs.IsNoSpace(err):
		return o.setDiskFull(err)
	}
	o.s.fail("enlarging segment file "+seg.name, err)
	return o.s.Failure()
}

// endSegment submits the active segment for sealing, and removes unused preallocated files.
func (o *orderer) endSegment() {
	s := o.s
	if o.asked {
		if p := <-s.prepared; p.err == nil {
			o.next = p.seg
		}
	}
	if o.next != nil {
		s.discard(o.next)
	}
	o.asked, o.next = false, nil
	s.spares.nextUsed()
	switch a := s.segs.active; {
	case a == nil:
		o.flush()
	case a.firstSeq == 0:
		s.mu.Lock()
		s.segs.active = nil
		s.mu.Unlock()
		o.flush()
		s.discard(a)
	default:
		o.complete(nil)
	}
}

// discard removes a segment file that has no entry.
func (s *Store) discard(seg *openSegment) {
	s.files.drop(seg.name)
	s.files.release(seg.file)
	err := s.leftovers.remove(seg.name, unusedSegment, func() error {
		if err := s.unmark(seg.id, seg.id); err != nil {
			return err
		}
		return s.removeIfExists(seg.name)
	})
	if err != nil && s.failure.Load() == nil {
		s.opts.log.Warnf("removing the unused segment file %s: %v", seg.name, err)
	}
}

// prepareLoop makes a segment file each time it is asked to.
func (s *Store) prepareLoop(nextID uint64) {
	defer s.logTasks.Done()
	attempt := func() (*openSegment, error) {
		if err := s.leftovers.clear(unusedSegment); err != nil {
			return nil, err
		}
		id := nextID
		nextID++
		seg, err := s.newSegment(id)
		if err != nil {
			err = errors.Join(err, s.removeFile(segmentName(id, 0), unusedSegment))
		}
		return seg, err
	}
	for range s.prepare {
		seg, err := attempt()
		if vfs.IsNoSpace(err) {
			// A rewrite may be temporarily using the last free space, including the reserve for
			// deletions. Wait for it and retry.
			s.cleaner.blocksNewSegment.Store(true)
			s.cleaner.copying.Lock()
			s.cleaner.blocksNewSegment.Store(false)
			seg, err = attempt()
			s.cleaner.copying.Unlock()
		}
		s.prepared <- preparation{seg, err}
	}
}

// newSegment recycles a spare file, or creates and preallocates a new one. On a nearly full disk,
// the file may be as small as smallestSegment.
func (s *Store) newSegment(id uint64) (*openSegment, error) {
	s.cleaner.reserve.mu.Lock()
	defer s.cleaner.reserve.mu.Unlock()
	s.cleaner.reserve.adjust()
	name := segmentName(id, 0)
	path := filepath.Join(s.dir, name)
	seg := &openSegment{id: id, name: name, capacity: s.opts.SegmentBytes, pos: segment.HeaderSize, salt: s.opts.salt()}
	var f vfs.File
	var err error
	if f, seg.initialised = s.reuse(name); f == nil {
		if f, err = s.fs.Create(path); err != nil {
			return nil, err
		}
		seg.capacity = s.space().segmentCapacity(s.smallestSegment())
		for err = f.Preallocate(seg.capacity); vfs.IsNoSpace(err) && seg.capacity > s.smallestSegment(); err = f.Preallocate(seg.capacity) {
			seg.capacity /= 2
		}
		if err == nil {
			err = f.Sync() // the size must be durable before the end mark records it
		}
	}
	if err == nil {
		err = s.fs.SyncDir(s.dir)
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	seg.file = s.files.adopt(name, f)
	s.markEnd(seg)
	return seg, nil
}

// sealLoop seals one segment after another.
func (s *Store) sealLoop() {
	defer s.logTasks.Done()
	for seg := range s.seal {
		if s.failure.Load() == nil {
			if err := s.sealSegment(seg); err != nil {
				s.fail("sealing segment file "+seg.name, err)
			}
		}
		s.sealFree <- struct{}{}
	}
}

// sealSegment writes the index after the entries, truncates the unused space, and frees the
// in-memory index. All entries must already be synced.
func (s *Store) sealSegment(seg *openSegment) error {
	locs := make([]segment.Loc, 0, seg.index.Len())
	seg.index.All(func(l *segment.Loc) { locs = append(locs, *l) })
	idx, sealed := segment.BuildIndex(locs, seg.pos, seg.firstSeq, seg.lastSeq)
	size := int64(seg.pos) + int64(len(idx))
	err := s.retryWhileFull(func() error {
		_, err := seg.file.WriteAt(idx, int64(seg.pos))
		return err
	})
	if err == nil {
		err = seg.file.Sync()
	}
	if err == nil {
		// Truncate after the sync, so that stale bytes are never mistaken for the index.
		err = seg.file.Truncate(size)
	}
	if err == nil {
		err = seg.file.Sync()
	}
	if err == nil {
		err = s.unmark(0, seg.id-1)
	}
	if err != nil {
		return err
	}
	s.mu.Lock()
	s.segs.addSealed(&sealedSegment{
		header: seg.header(),
		name:   seg.name, size: size, index: sealed,
	})
	s.segs.sealing = nil
	s.mu.Unlock()
	s.files.release(seg.file)
	s.checkpoints.wake()
	s.cleaner.wake()
	return nil
}

// retryWhileFull retries write for as long as the disk is full, or until the store closes. New
// messages are rejected in the meantime.
func (s *Store) retryWhileFull(write func() error) error {
	err := write()
	if !vfs.IsNoSpace(err) {
		return err
	}
	s.opts.log.Errorf("the disk is full (%v): pending writes wait until there is room", err)
	s.stuck.Store(&DiskFullError{Dir: s.dir, Err: err})
	defer s.stuck.Store(nil)
	for vfs.IsNoSpace(err) {
		select {
		case <-s.closing:
			return err
		case <-time.After(fullRetry):
		}
		err = write()
	}
	return err
}
