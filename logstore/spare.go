package logstore

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

const (
	// maxSpares limits the spare files to a second or two of writes at peak throughput.
	maxSpares = 16
	// erasedBytes at the beginning and the end of a spare file are overwritten, so that neither a
	// header nor an index is found in it.
	erasedBytes = 4 << 10
)

// spares holds the files of cleaned segments for reuse. Overwriting existing blocks avoids file
// system metadata updates, which account for more than half of a small sync. It also avoids freeing
// and allocating space, which stalls all syncs for tens of milliseconds. A spare's stale entries
// are harmless: they have a different salt and predate every checkpoint.
//
// Spares occupy disk space, so they are limited to the log's peak size in the last minute. They are
// removed after a minute without use, or when the disk is nearly full.
type spares struct {
	s *Store

	mu     sync.Mutex
	files  []spare
	usedAt time.Time // when a file was last added or taken
	most   int64     // peak live bytes of sealed segments in about the last minute
	mostAt time.Time
	closed bool
	// nextMade means that the next segment's file exists or is being created.
	nextMade bool
}

// spare is a file that waits to be written again.
type spare struct {
	name string
	size int64
}

// spareName is the name of a segment's file while it is a spare.
func spareName(segment string) string {
	return strings.TrimSuffix(segment, segmentSuffix) + spareSuffix
}

// limit is how many files may be kept.
func (p *spares) limit() int {
	if p.closed || p.s.opts.EraseAfter > 0 { // a spare file still has its deleted records
		return 0
	}
	n := min(int(p.most/p.s.opts.SegmentBytes), maxSpares)
	if n == 0 && !p.nextMade {
		n = 1
	}
	return n
}

// wants reports whether a file of this size should become a spare. others is the number of files
// that the caller is already about to add.
func (p *spares) wants(size int64, others int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	full := p.s.opts.SegmentBytes
	return size <= full && size >= full/2 && len(p.files)+others < p.limit() && !p.s.space().isNearlyFull()
}

// add adds a file to the pool. The file must have no readers, and its rename must be durable.
func (p *spares) add(f spare) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.files, p.usedAt = append(p.files, f), time.Now()
}

// take removes a file from the pool for use as the next segment.
func (p *spares) take() (spare, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.nextMade = true
	n := len(p.files)
	if n == 0 {
		return spare{}, false
	}
	f := p.files[n-1]
	p.files, p.usedAt = p.files[:n-1], time.Now()
	return f, true
}

// nextUsed records that the prepared segment file was activated or discarded.
func (p *spares) nextUsed() {
	p.mu.Lock()
	p.nextMade = false
	p.mu.Unlock()
}

// note updates the recent peak of the log's live bytes.
func (p *spares) note(now time.Time) {
	var live int64
	p.s.mu.RLock()
	for _, g := range p.s.segs.sealed {
		live += g.liveBytes()
	}
	p.s.mu.RUnlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	if live >= p.most || now.Sub(p.mostAt) > p.s.opts.spareRetention {
		p.most, p.mostAt = live, now
	}
}

// trim removes one file if there are too many or none was used for a while, or all while the disk
// is nearly full.
func (p *spares) trim(now time.Time) error {
	p.mu.Lock()
	var gone []spare
	switch n := len(p.files); {
	case n == 0:
	case p.closed || p.s.space().isNearlyFull():
		gone, p.files = p.files, nil
	case n > p.limit(), now.Sub(p.usedAt) > p.s.opts.spareRetention:
		gone, p.files = []spare{p.files[n-1]}, p.files[:n-1] // a copy, because add reuses the slot
	}
	p.mu.Unlock()
	var failed error
	for _, f := range gone {
		failed = cmp.Or(failed, p.s.removeSpare(f))
	}
	return failed
}

// close removes all files, and keeps none from now on.
func (p *spares) close() error {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	return p.trim(time.Now())
}

// count returns how many files there are, and their bytes.
func (p *spares) count() (files int, bytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, f := range p.files {
		bytes += f.size
	}
	return len(p.files), bytes
}

// reuse recycles a spare file under the given segment name, and returns it with its previous size.
// It returns nil if no spare is usable.
func (s *Store) reuse(name string) (f vfs.File, written int64) {
	old, has := s.spares.take()
	if !has {
		return nil, 0
	}
	if s.hasHardLink(old.name) { // its staged bytes are still needed
		_ = s.removeFile(old.name, harmless) // the cleaner tries again
		return nil, 0
	}
	f, err := s.renew(old, name)
	if err == nil {
		s.stats.reusedSegments.Add(1)
		return f, old.size
	}
	s.opts.log.Warnf("reusing spare file %s: %v; creating a new file instead", old.name, err)
	// Do not schedule a retry for removing name, because the caller is about to create that file.
	if err := errors.Join(s.removeFile(old.name, harmless), s.removeIfExists(name)); err != nil {
		s.opts.log.Warnf("removing the spare segment file %s: %v", old.name, err)
	}
	return nil, 0
}

// renew clears a spare file's header and trailer, renames it to name, and opens it. The rename
// comes last, so an earlier crash leaves only a spare file, which recovery removes.
func (s *Store) renew(old spare, name string) (vfs.File, error) {
	path := filepath.Join(s.dir, old.name)
	f, err := s.fs.OpenWrite(path)
	if err != nil {
		return nil, err
	}
	zeros := make([]byte, erasedBytes)
	_, err = f.WriteAt(zeros, 0)
	if err == nil {
		_, err = f.WriteAt(zeros, old.size-erasedBytes)
	}
	if err == nil {
		err = f.Preallocate(s.opts.SegmentBytes)
	}
	if err == nil {
		err = f.Sync()
	}
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	if err == nil {
		err = s.fs.Rename(path, filepath.Join(s.dir, name))
	}
	if err != nil {
		return nil, err
	}
	return s.fs.OpenWrite(filepath.Join(s.dir, name))
}

// retire disposes of segment files that are no longer part of the log. Some become spares, pinned
// files stay until their snapshots close, and the rest are removed.
func (s *Store) retire(gone []*sealedSegment) (failed error) {
	defer func() {
		for i := 0; failed != nil && i < len(gone); i++ {
			s.leftovers.noteGeneration(gone[i].header.Generation)
		}
	}()
	var kept, surplus []spare
	takeAway := func(g *sealedSegment) error {
		if held, err := s.release(g); err != nil || held {
			return err
		}
		wanted := s.spares.wants(g.size, len(kept)) && !s.damaged.has(g.name) // its blocks may be bad
		large := g.size > s.opts.shrinkBytes && !s.space().isNearlyFull()     // removed by gradual truncation
		if !wanted && !large {
			s.files.drop(g.name)
			return s.fs.Remove(filepath.Join(s.dir, g.name))
		}
		name := spareName(g.name)
		if err := s.fs.Rename(filepath.Join(s.dir, g.name), filepath.Join(s.dir, name)); err != nil {
			return err
		}
		// The rename prevents new readers, but existing readers may still have the file open.
		switch unused := s.files.drop(g.name); {
		case wanted && unused:
			kept = append(kept, spare{name, g.size})
		case unused:
			surplus = append(surplus, spare{name, g.size})
		default:
			failed = cmp.Or(failed, s.removeFile(name, harmless))
		}
		return nil
	}
	for _, g := range gone {
		if err := takeAway(g); err != nil {
			s.leftovers.add(g.name, harmless, func() error { return s.removeRetired(g) })
			failed = cmp.Or(failed, fmt.Errorf("removing %s: %w", g.name, err))
		}
	}
	if err := s.fs.SyncDir(s.dir); err != nil {
		for _, f := range slices.Concat(kept, surplus) {
			_ = s.removeFile(f.name, harmless) // the cleaner tries again
		}
		return err
	}
	for _, f := range kept {
		s.spares.add(f) // only after SyncDir, or a crash could leave new data under the old name
	}
	for _, f := range surplus {
		failed = errors.Join(failed, s.removeSpare(f))
	}
	return failed
}

// release removes a retired segment's end marks, and reports whether a snapshot has pinned its
// file. A pinned file is removed when its last snapshot closes.
func (s *Store) release(g *sealedSegment) (held bool, err error) {
	if err := s.unmark(g.header.ID, g.header.CoversTo); err != nil {
		return false, err
	}
	return s.pins.retire(g)
}

// removeRetired retries a failed retire, without keeping the file as a spare.
func (s *Store) removeRetired(g *sealedSegment) error {
	if held, err := s.release(g); err != nil || held {
		return err
	}
	s.files.drop(g.name)
	return s.removeIfExists(g.name)
}
