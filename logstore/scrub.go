package logstore

import (
	"cmp"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"time"
)

// scrubPause is the time before each pass of the scrub.
const scrubPause = 10 * time.Second

// scrubLoop verifies the whole log continuously, so that damage is healed before a client
// encounters it, and before the other copies are damaged too.
func (s *Store) scrubLoop() {
	defer s.tasks.Done()
	for s.pause(cmp.Or(s.opts.scrubPause, scrubPause)) && s.Failure() == nil {
		s.scrub()
	}
}

// pause waits, and reports false if the store closes meanwhile.
func (s *Store) pause(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-s.closing:
		return false
	case <-t.C:
		return true
	}
}

// scrub makes one pass. It begins at a random segment, because the process may restart before a
// pass completes.
func (s *Store) scrub() {
	s.mu.RLock()
	sealed, active := s.segs.sealed, s.segs.active
	written := position(s.visible.Load())
	s.mu.RUnlock()
	if active != nil && active.id == written.segment() && written.offset() > 0 {
		s.scrubFile(active.name, func(r io.ReaderAt) error {
			return verifyEntries(r, active.name, int64(written.offset()), nil)
		})
	}
	start := rand.IntN(len(sealed) + 1)
	for _, g := range slices.Concat(sealed[start:], sealed[:start]) {
		s.scrubFile(g.name, func(r io.ReaderAt) error { return verifySealed(r, g.name, g.size) })
	}
	s.checkpoints.mu.Lock()
	kept, size := slices.Clone(s.checkpoints.kept), s.checkpoints.size
	s.checkpoints.mu.Unlock()
	for _, id := range kept {
		s.noteDamage(s.verifyCheckpoint(id))
		if !s.pace(size) { // throttle afterwards, because verifying blocks new checkpoints
			return
		}
	}
	s.noteDamage(s.findMissing())
	s.stats.scrubPasses.Add(1)
}

// pace sleeps long enough to keep reads within Options.ScrubRate. It returns false if the store
// closes.
func (s *Store) pace(bytes int64) bool {
	return s.pause(time.Duration(float64(bytes) / float64(s.opts.ScrubRate) * float64(time.Second)))
}

// scrubFile verifies a segment, unless it is known to be damaged or is cleaned away meanwhile.
func (s *Store) scrubFile(name string, verify func(io.ReaderAt) error) {
	if s.damaged.has(name) {
		return
	}
	if err := verify(pacedReader{s, cachedReader{s.files, name}}); err != nil {
		if g, open := s.segmentNamed(name); g != nil || open {
			s.noteDamage(err)
		}
	}
}

// pacedReader reads at Options.ScrubRate.
type pacedReader struct {
	s    *Store
	from io.ReaderAt
}

func (r pacedReader) ReadAt(p []byte, pos int64) (int, error) {
	if !r.s.pace(int64(len(p))) {
		return 0, ErrClosed
	}
	return r.from.ReadAt(p, pos)
}

// verifyCheckpoint compares a checkpoint with its checksums. It returns nil for a checkpoint that
// is no longer kept.
func (s *Store) verifyCheckpoint(id checkpointID) error {
	c, name := &s.checkpoints, checkpointName(id)
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.Contains(c.kept, id) {
		return nil
	}
	f, size, err := s.openCheckpoint(id)
	if err == nil {
		if _, err = readCheckpointHeader(f, size); err == nil {
			err = readCheckpointBlocks(f, size, func([]byte) error { return nil })
		}
		f.Close()
	}
	if errors.Is(err, errBadCheckpoint) {
		return &CorruptError{File: name, What: err.Error()}
	}
	return unreadable(name, 0, err)
}

// findMissing returns a *CorruptError if no segment holds an offset that is live.
func (s *Store) findMissing() (missing error) {
	s.mu.Lock()
	st, sealed := s.st.snapshot(), s.segs.sealed
	s.mu.Unlock()
	var buf Buffer
	var inOpen Shard // the rest of this shard is in the open segments
	err := walkCoverage(s.files, sealed, st, func(l LostRange) {
		if missing != nil || l.Shard == inOpen {
			return
		}
		step, err := s.locateWithRetry(l.Shard, l.From, 1, false, &buf)
		if c, is := errors.AsType[*CorruptError](err); is && c.File == s.dir {
			missing = err
		} else if err == nil && !step.sealed {
			inOpen = l.Shard
		}
	}, nil)
	if c, is := errors.AsType[*CorruptError](err); is {
		if g, _ := s.segmentNamed(c.File); g != nil {
			return err
		}
	}
	return missing
}
