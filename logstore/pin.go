package logstore

import (
	"path/filepath"
	"sync"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// pinHandles limits the idle file handles kept for all snapshots together. A few suffice, because a
// snapshot's files are copied sequentially.
const pinHandles = 8

// pins tracks the segment files that open snapshots need. The pinned bytes never change, because
// open segments are append-only and sealed ones are immutable. If the cleaner retires a pinned
// file, the file is renamed like a spare so that recovery ignores it. It is never reused, and is
// removed when its last snapshot closes.
//
// Deleted data therefore occupies disk space until the snapshot closes. If the disk is nearly full,
// the files are removed anyway and the snapshot fails.
type pins struct {
	s     *Store
	cache *fileCache

	mu     sync.Mutex         // acquired before Store.mu
	files  map[string]*pinned // by the name that the file had when it was pinned
	closed bool
}

// pinned is a segment file, reference-counted by snapshots.
type pinned struct {
	users   int
	name    string // current file name
	size    int64
	retired bool // no longer part of the log
	lost    bool // removed from disk
}

func (p *pins) init(s *Store) {
	p.s, p.files = s, map[string]*pinned{}
	p.cache = newFileCache(s.fs, s.dir, pinHandles)
}

// hold adds a reference to each file. The caller holds the lock.
func (p *pins) hold(files []SnapshotFile) {
	for _, f := range files {
		if p.files[f.Name] == nil {
			p.files[f.Name] = &pinned{name: f.Name}
		}
		p.files[f.Name].users++
	}
}

// release drops a reference to each file, and removes retired files that are no longer referenced.
func (p *pins) release(files []SnapshotFile) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, f := range files {
		h := p.files[f.Name]
		if h == nil {
			continue // the store was closed meanwhile
		}
		if h.users--; h.users == 0 {
			delete(p.files, f.Name)
			p.remove(h)
			p.cache.drop(h.name)
		}
	}
}

// remove deletes the file if it is retired. The caller holds the lock.
func (p *pins) remove(h *pinned) {
	if !h.retired || h.lost {
		return
	}
	h.lost = true
	p.cache.drop(h.name)
	if err := p.s.removeFile(h.name, harmless); err != nil {
		p.s.opts.log.Warnf("removing %s, which a snapshot needed: %v", h.name, err)
	}
}

// retire reports whether a snapshot has pinned the segment's file. If so, it renames the file so
// that it is no longer part of the log.
func (p *pins) retire(g *sealedSegment) (held bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	h := p.files[g.name]
	if h == nil {
		return false, nil
	}
	name := spareName(g.name)
	if err := p.s.fs.Rename(filepath.Join(p.s.dir, g.name), filepath.Join(p.s.dir, name)); err != nil {
		return false, err
	}
	p.cache.drop(g.name)
	p.s.files.drop(g.name)
	h.name, h.size, h.retired = name, g.size, true
	return true, nil
}

// releaseIfDiskLow removes retired, pinned files if the disk is nearly full. Snapshots that still
// need them will fail.
func (p *pins) releaseIfDiskLow() {
	if _, bytes := p.held(); bytes == 0 || !p.s.space().isNearlyFull() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, h := range p.files {
		p.remove(h)
	}
}

// held returns the number and total size of the files kept only for snapshots.
func (p *pins) held() (files int, bytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, h := range p.files {
		if h.retired && !h.lost {
			files++
			bytes += h.size
		}
	}
	return files, bytes
}

// acquire opens a pinned file. It holds the lock so that the file cannot be renamed concurrently.
func (p *pins) acquire(name string) (*cachedFile, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	h := p.files[name]
	switch {
	case p.closed || h == nil:
		return nil, ErrClosed
	case h.lost:
		return nil, &SnapshotLostError{File: name}
	}
	return p.cache.acquire(h.name)
}

// close ends all snapshots.
func (p *pins) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	for _, h := range p.files {
		p.remove(h)
	}
	clear(p.files)
	p.cache.close()
}

// openCheckpoint opens a checkpoint file. The handle stays readable even if the file is removed.
func (s *Store) openCheckpoint(id checkpointID) (vfs.File, int64, error) {
	f, err := s.fs.Open(filepath.Join(s.dir, checkpointName(id)))
	if err != nil {
		return nil, 0, err
	}
	size, err := f.Size()
	if err != nil {
		f.Close()
		return nil, 0, err
	}
	return f, size, nil
}
