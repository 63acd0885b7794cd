package logstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"sync"

	"github.com/polylog-broker/polylog/logstore/segment"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// Snapshot is a point-in-time image of the store: a checkpoint and its segment files. The files
// stay readable and unchanged until Close, without blocking the store. Restore creates a new store
// from a copy of them. A Snapshot is safe for concurrent use.
//
// All snapshots share a few file handles. Their files are not reclaimed before Close, unless the
// disk is nearly full. In that case ReadAt fails with a *SnapshotLostError.
type Snapshot struct {
	Seq   uint64         // last transaction included
	Files []SnapshotFile // the checkpoint, then the segments

	s          *Store
	checkpoint vfs.File
	mu         sync.RWMutex // Close takes the write lock
	closed     bool
}

// SnapshotFile is a file of a snapshot. For an unsealed segment, Size covers the entries up to
// Snapshot.Seq.
type SnapshotFile struct {
	Name string
	Size int64
}

// Snapshot writes a checkpoint and pins the segment files for copying. The snapshot includes every
// transaction ordered before the call.
func (s *Store) Snapshot(ctx context.Context) (*Snapshot, error) { return s.takeSnapshot(ctx, false) }

// IncrementalSnapshot is Snapshot, but reuses the previous snapshot's checkpoint while that is the
// newest. A store that is restored from it replays the entries after the checkpoint.
func (s *Store) IncrementalSnapshot(ctx context.Context) (*Snapshot, error) {
	return s.takeSnapshot(ctx, true)
}

func (s *Store) takeSnapshot(ctx context.Context, isIncremental bool) (_ *Snapshot, err error) {
	if err := errors.Join(ctx.Err(), s.Failure()); err != nil {
		return nil, err
	}
	c := &s.checkpoints
	c.mu.Lock()
	defer c.mu.Unlock()
	logged := s.stats.logBytes.Load()

	s.pins.mu.Lock()
	if s.pins.closed {
		s.pins.mu.Unlock()
		return nil, ErrClosed
	}
	s.mu.Lock()
	st := s.st.snapshot()
	files := s.segs.files()
	s.mu.Unlock()
	s.pins.hold(files)
	s.pins.mu.Unlock()

	snap := &Snapshot{Seq: st.Seq, s: s}
	// Both branches sync the entries, so the files have them.
	var id checkpointID
	if n := len(c.kept); isIncremental && c.ofSnapshot != nil && n > 0 && c.kept[n-1] == *c.ofSnapshot {
		id, err = *c.ofSnapshot, s.durable(st.Seq)
	} else {
		id, err = s.keepCheckpoint(st, logged, false)
	}
	c.ofSnapshot = nil
	if err == nil {
		err = ctx.Err()
	}
	var size int64
	if err == nil {
		snap.checkpoint, size, err = s.openCheckpoint(id)
	}
	if err != nil {
		s.pins.release(files)
		return nil, fmt.Errorf("taking a snapshot: %w", err)
	}
	c.ofSnapshot = &id
	snap.Files = slices.Insert(files, 0, SnapshotFile{checkpointName(id), size})
	return snap, nil
}

// files lists the non-empty segment files with sizes. The caller holds the store's lock.
func (s *segments) files() []SnapshotFile {
	list := make([]SnapshotFile, 0, len(s.sealed)+2)
	for _, g := range s.sealed {
		list = append(list, SnapshotFile{g.name, g.size})
	}
	for _, g := range []*openSegment{s.sealing, s.active} {
		if g != nil && g.firstSeq != 0 {
			list = append(list, SnapshotFile{g.name, int64(g.pos)})
		}
	}
	return list
}

// ReadAt reads from a file of the snapshot as io.ReaderAt does; file is an index in Files. After
// the store's Close it fails with ErrClosed.
func (n *Snapshot) ReadAt(file int, p []byte, off int64) (int, error) {
	n.mu.RLock()
	defer n.mu.RUnlock()
	if n.closed {
		return 0, fs.ErrClosed
	}
	size := n.Files[file].Size
	if off < 0 || off >= size {
		return 0, io.EOF
	}
	var end error
	if int64(len(p)) > size-off {
		p, end = p[:size-off], io.EOF
	}
	if err := n.read(file, p, off); err != nil {
		return 0, err
	}
	return len(p), end
}

func (n *Snapshot) read(file int, p []byte, off int64) error {
	if file == 0 {
		return segment.ReadFull(n.checkpoint, p, off)
	}
	f, err := n.s.pins.acquire(n.Files[file].Name)
	if err != nil {
		return err
	}
	defer n.s.pins.cache.release(f)
	if err := segment.ReadFull(f, p, off); errors.Is(err, fs.ErrClosed) {
		return ErrClosed
	} else if err != nil {
		n.s.noteDamage(unreadable(n.Files[file].Name, off, err))
		return fmt.Errorf("reading %s for a snapshot: %w", n.Files[file].Name, err)
	}
	return nil
}

// Close unpins the snapshot's files, so that the store can reclaim them.
func (n *Snapshot) Close() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return nil
	}
	n.closed = true
	n.s.pins.release(n.Files[1:])
	return n.checkpoint.Close()
}
