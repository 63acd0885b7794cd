package logstore

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// backlogFS fails the test when the sync of a file that is written whole finds much more than a
// piece that has not left for the disk.
type backlogFS struct {
	vfs.FS
	t *testing.T
}

func (b backlogFS) Create(name string) (vfs.File, error) {
	f, err := b.FS.Create(name)
	if err != nil || !strings.HasSuffix(name, tmpSuffix) {
		return f, err
	}
	return &backlogFile{File: f, t: b.t, name: name}, nil
}

type backlogFile struct {
	vfs.File
	t    *testing.T
	name string

	written, left int64 // positions up to which bytes were written, and have left
}

func (f *backlogFile) WriteAt(p []byte, off int64) (int, error) {
	f.written = max(f.written, off+int64(len(p)))
	return f.File.WriteAt(p, off)
}

func (f *backlogFile) StartWriteback(off, size int64) {
	if off <= f.left {
		f.left = off + size
	}
}

func (f *backlogFile) Sync() error {
	if backlog := f.written - f.left; backlog > writebackBytes {
		f.t.Errorf("the sync of %s finds %d bytes", f.name, backlog)
	}
	return f.File.Sync()
}

func TestTheCleanersCopyLeavesForTheDiskInPieces(t *testing.T) {
	t.Parallel()
	s := openMem(t, backlogFS{vfs.NewMem(), t}, func(o *Options) {
		o.SegmentBytes, o.CheckpointBytes, o.CleanRate = 12<<20, 4<<20, -1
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

// noWritebackFS hides that its new files can start a writeback.
type noWritebackFS struct{ vfs.FS }

func (n noWritebackFS) Create(name string) (vfs.File, error) {
	f, err := n.FS.Create(name)
	if err != nil {
		return nil, err
	}
	return struct{ vfs.File }{f}, nil
}

// BenchmarkCommitBesideCleaning reports the 99th percentile of 500 commits a second on a real disk,
// while the cleaner copies four segments of which two fifths are live.
func BenchmarkCommitBesideCleaning(b *testing.B) {
	var with, without []float64
	for b.Loop() {
		with = append(with, slowCommitBesideCleaning(b, vfs.OS))
		without = append(without, slowCommitBesideCleaning(b, noWritebackFS{vfs.OS}))
	}
	slices.Sort(with)
	slices.Sort(without)
	b.ReportMetric(with[len(with)/2], "p99-ms")
	b.ReportMetric(without[len(without)/2], "p99-ms-without-writeback")
}

func slowCommitBesideCleaning(b *testing.B, fs vfs.FS) (millis float64) {
	s := openMem(b, fs, func(o *Options) { *o = Options{Dir: b.TempDir(), FS: fs} })
	defer mustClose(b, s)
	kept, dropped := newShard(b, s, "kept"), newShard(b, s, "dropped")
	large := batchOf(1, strings.Repeat("x", 1<<20))
	for i := range 600 {
		mustCommit(b, s, AppendBatch([]Shard{kept, dropped, kept, dropped, dropped}[i%5], large))
	}
	mustCommit(b, s, DropShard(dropped))
	var waits []time.Duration
	for due := time.Now(); s.Stats().RewrittenSegments < 4; due = due.Add(2 * time.Millisecond) {
		<-time.After(time.Until(due))
		mustCommit(b, s, AppendBatch(kept, batchOf(1, "small")))
		waits = append(waits, time.Since(due))
	}
	slices.Sort(waits)
	return 1000 * waits[len(waits)*99/100].Seconds()
}
