package logstore

import (
	"sync/atomic"
	"testing"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// backlogFS fails the test when a sync finds much more than a piece that has not left for the disk.
type backlogFS struct {
	vfs.FS
	t *testing.T
}

func (b backlogFS) Create(name string) (vfs.File, error) {
	f, err := b.FS.Create(name)
	if err != nil {
		return nil, err
	}
	return &backlogFile{File: f, t: b.t, name: name}, nil
}

type backlogFile struct {
	vfs.File
	t             *testing.T
	name          string
	written, left atomic.Int64 // positions up to which bytes were written, and have left
}

func (f *backlogFile) WriteAt(p []byte, off int64) (int, error) {
	f.written.Store(max(f.written.Load(), off+int64(len(p))))
	return f.File.WriteAt(p, off)
}

func (f *backlogFile) StartWriteback(off, size int64) {
	if off <= f.left.Load() {
		f.left.Store(off + size)
	}
}

func (f *backlogFile) Sync() error {
	written := f.written.Load()
	if backlog := written - f.left.Swap(written); backlog > 2*writebackBytes {
		f.t.Errorf("a sync of %s finds %d bytes", f.name, backlog)
	}
	return f.File.Sync()
}

func TestNoSyncFindsManyMegabytes(t *testing.T) {
	t.Parallel()
	s := openMem(t, backlogFS{vfs.NewMem(), t}, func(o *Options) {
		o.SegmentBytes, o.CheckpointBytes, o.CleanRate, o.Sync = 12<<20, 4<<20, -1, SyncOS
	})
	defer mustClose(t, s)
	kept, dropped := newShard(t, s, "kept"), newShard(t, s, "dropped")
	fill(t, s, kept, 4000, 100)
	fill(t, s, dropped, 9000, 100)
	mustCommit(t, s, TrimBefore(dropped, 9000))
	await(t, func() bool { s.cleaner.wake(); return s.Stats().RewrittenSegments > 0 })
	if copied := s.Stats().CopiedBytes; copied < 3*writebackBytes {
		t.Errorf("the cleaner copied only %d bytes, which proves nothing", copied)
	}
}
