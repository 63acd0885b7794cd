package logstore

import (
	"sync"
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
	t    *testing.T
	name string

	mu            sync.Mutex
	written, left int64 // positions up to which bytes were written, and have left
}

// WriteAt counts only the writes before this one, because a sync may come before its writeback.
func (f *backlogFile) WriteAt(p []byte, off int64) (int, error) {
	f.mu.Lock()
	f.written = max(f.written, off)
	f.mu.Unlock()
	return f.File.WriteAt(p, off)
}

func (f *backlogFile) StartWriteback(off, size int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if off <= f.left {
		f.left = max(f.left, off+size)
	}
}

func (f *backlogFile) Sync() error {
	f.mu.Lock()
	if backlog := f.written - f.left; backlog > 2*writebackBytes {
		f.t.Errorf("a sync of %s finds %d bytes", f.name, backlog)
	}
	f.left = max(f.left, f.written)
	f.mu.Unlock()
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
	await(t, func() bool { s.cleaner.wake(); return s.Stats().CopiedBytes > 0 })
	if copied := s.Stats().CopiedBytes; copied < 3*writebackBytes {
		t.Errorf("the cleaner copied only %d bytes, which proves nothing", copied)
	}
}
