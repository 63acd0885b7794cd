package cluster

import (
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// This file has the two goroutines of a bodyStore: one writes bodies, the other syncs them.
//
// A body is staged in the node's log if it can be, because applying it then writes only metadata.
// The store holds that segment by a hard link, so the body outlives cleaning, and even the log.
// Other bodies go to files of the store's own.

// stager is the part of logstore.Store that stages bodies.
type stager interface {
	Stage(pieces ...[]byte) (logstore.Place, error)
	LinkSegment(segment uint64, name string) error
}

// stageIn sets the log in which new bodies are staged. nil disables staging.
func (s *bodyStore) stageIn(log stager) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.log = log
}

func (s *bodyStore) writeAll() {
	defer close(s.unsynced)
	for {
		select {
		case <-s.stop:
			return
		case e := <-s.queue:
			s.write(e)
		}
	}
}

// write writes a body to disk, or drops it on error.
func (s *bodyStore) write(e *storedBody) {
	s.mu.Lock()
	log := s.log
	s.mu.Unlock()
	var at logstore.Place
	// The pieces of a large proposal are joined in memory, so no entry could point to them.
	if log != nil && e.synced != nil && e.Kind == roster.KindData {
		at, _ = log.Stage(recordHead(s.identity, e.Bytes), e.Bytes) // on failure, use a body file
	}
	s.writing.Lock()
	f, pos, err := s.fileFor(e, log, at)
	s.mu.Lock()
	s.queued -= e.length
	if err != nil {
		s.remove(e)
	} else {
		s.place(e, f, pos+recordHeader)
	}
	s.mu.Unlock()
	s.writing.Unlock()
	close(e.written)
	s.noteOutcome(err)
	if err == nil {
		s.unsynced <- e
	}
}

// fileFor returns the file and position of a body's record. It writes the record unless the body is
// staged.
func (s *bodyStore) fileFor(e *storedBody, log stager, staged logstore.Place) (f *bodyFile, pos int64, err error) {
	if staged.Segment != 0 {
		if f, err = s.linkTo(log, staged.Segment); err == nil {
			return f, int64(staged.Pos), nil
		}
		s.warnf("cannot hard-link the log's files, so large batches will be written to disk twice: %v", err)
		s.stageIn(nil)
	}
	if s.active == nil || s.active.end >= s.fileBytes || s.active.failed.Load() ||
		s.fileLife > 0 && time.Since(s.active.begun) > s.fileLife {
		if s.active, err = s.nextFile(); err != nil {
			return nil, 0, err
		}
		s.files = append(s.files, s.active)
	}
	f, pos = s.active, s.active.end
	s.buffer = appendRecord(s.buffer[:0], s.identity, e.Bytes)
	if _, err := f.WriteAt(s.buffer, pos); err != nil {
		f.failed.Store(true)
		return nil, 0, err
	}
	f.end += int64(len(s.buffer))
	return f, pos, nil
}

// linkTo returns the store's link to a segment of the log, and creates the link if necessary.
func (s *bodyStore) linkTo(log stager, segment uint64) (*bodyFile, error) {
	if i := slices.IndexFunc(s.files, func(f *bodyFile) bool { return f.segment == segment }); i >= 0 {
		return s.files[i], nil
	}
	f := &bodyFile{path: filepath.Join(s.dir, randomText(10)+linkSuffix), segment: segment}
	err := s.fs.MkdirAll(s.dir)
	if err == nil {
		err = log.LinkSegment(segment, f.path)
	}
	if err != nil {
		return nil, err
	}
	if f.File, err = s.fs.OpenWrite(f.path); err != nil { // the file is only synced and read
		return nil, errors.Join(err, s.fs.Remove(f.path))
	}
	if err := s.fs.SyncDir(s.dir); err != nil {
		return nil, errors.Join(err, s.discard(f))
	}
	s.files = append(s.files, f)
	return f, nil
}

// nextFile returns a spare file or a new one.
func (s *bodyStore) nextFile() (f *bodyFile, err error) {
	if n := len(s.spares); n > 0 {
		f, s.spares = s.spares[n-1], s.spares[:n-1]
		f.end = 0
		return f, nil
	}
	if err := s.fs.MkdirAll(s.dir); err != nil {
		return nil, err
	}
	if s.isLowOnSpace() {
		return nil, vfs.ErrNoSpace
	}
	f = &bodyFile{path: filepath.Join(s.dir, randomText(10)+bodySuffix), begun: time.Now()}
	if f.File, err = s.fs.Create(f.path); err != nil {
		return nil, err
	}
	if err := s.fs.SyncDir(s.dir); err != nil {
		return nil, errors.Join(err, s.discard(f))
	}
	return f, nil
}

// syncAll syncs written bodies in batches, with one sync per file, and acknowledges them.
func (s *bodyStore) syncAll() {
	defer close(s.done)
	for e := range s.unsynced {
		batch := []*storedBody{e}
		for len(s.unsynced) > 0 {
			batch = append(batch, <-s.unsynced)
		}
		outcomes := map[*bodyFile]error{}
		for _, e := range batch {
			err, tried := outcomes[e.file]
			if !tried {
				err = e.file.sync()
				outcomes[e.file] = err
			}
			s.settle(e, err)
		}
	}
}

// errFailedBefore is returned instead of syncing a file after a failure, because a retry could
// falsely succeed.
var errFailedBefore = errors.New("an earlier write to the file has failed")

func (f *bodyFile) sync() error {
	if f.failed.Load() {
		return errFailedBefore
	}
	err := f.Sync()
	if err != nil {
		f.failed.Store(true)
	}
	return err
}

// settle acknowledges a synced body, or drops it if the sync failed.
func (s *bodyStore) settle(e *storedBody, err error) {
	s.mu.Lock()
	kept := err == nil && s.bodies[e.ID] == e // a read may have found it damaged meanwhile
	e.durable = kept
	if err != nil {
		s.remove(e)
		if e.file.isLink() {
			s.log = nil // the failed sync may have lost the log's own writes too
		}
	}
	s.mu.Unlock()
	s.noteOutcome(err)
	if kept && e.synced != nil {
		e.synced()
	}
}

// noteOutcome logs the first of a series of errors.
func (s *bodyStore) noteOutcome(err error) {
	if was := s.failing.Swap(err != nil); err != nil && !was {
		s.warnf("cannot store large batches on this node; fetching them from other nodes when needed: %v", err)
	}
}
