package logstore

import (
	"bytes"
	"errors"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore/segment"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// Later syncs of a running log hide a missing one, so the power goes right after each step here.
func TestStepsOfTheLogAreDurableWhenTheyReturn(t *testing.T) {
	t.Parallel()
	isCheckpoint := func(name string) bool { return strings.HasSuffix(name, ".ckpt") }
	for name, c := range map[string]struct {
		do       func(t *testing.T, s *Store, m *vfs.Mem) error
		concerns func(file string) bool
	}{
		"a removal": {func(_ *testing.T, s *Store, m *vfs.Mem) error {
			return errors.Join(m.Put("d/other", nil), m.SyncDir("d"), s.removeDurably("other"))
		}, func(file string) bool { return file == "other" }},
		"the removal of end marks": {func(_ *testing.T, s *Store, _ *vfs.Mem) error { return s.unmark(0, math.MaxUint64) }, isEndMark},
		"the end of a repair":      {func(_ *testing.T, s *Store, _ *vfs.Mem) error { return s.commitRepair() }, isCheckpoint},
		"a rebuilt index": {func(t *testing.T, s *Store, m *vfs.Mem) error {
			s.mu.RLock()
			g := s.segs.sealed[0]
			s.mu.RUnlock()
			flipAt(t, m, g.name, int64(g.index.DataEnd))
			return s.rebuildIndex(g)
		}, func(file string) bool { return file == segmentName(1, 0) }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := vfs.NewMem()
			s := openMem(t, m, func(o *Options) { o.manualCheckpoints = true })
			defer s.Close() // its disk has crashed
			sh := newShard(t, s, "q")
			for range 5 {
				mustCommit(t, s, AppendBatch(sh, batchOf(1, strings.Repeat("x", minSegmentBytes/4))))
			}
			await(t, func() bool {
				s.mu.RLock()
				defer s.mu.RUnlock()
				return len(s.segs.sealed) > 0
			})
			if err := s.Checkpoint(); err != nil {
				t.Fatal(err)
			}
			mustCommit(t, s, Put("later", nil))
			if err := c.do(t, s, m); err != nil {
				t.Fatal(err)
			}
			seen, kept := files(t, m.Crash(vfs.CrashPlan{Kind: vfs.KeepAll})), files(t, m.Crash(vfs.CrashPlan{Kind: vfs.DropUnsynced}))
			for _, all := range []map[string][]byte{seen, kept} {
				maps.DeleteFunc(all, func(file string, _ []byte) bool { return !c.concerns(file) })
			}
			if !maps.EqualFunc(seen, kept, bytes.Equal) {
				t.Errorf("a power loss changes %q, and leaves %q", slices.Collect(maps.Keys(seen)), slices.Collect(maps.Keys(kept)))
			}
		})
	}
}

// notingFile notes its writes and syncs.
type notingFile struct {
	vfs.File
	calls []string
}

func (f *notingFile) WriteAt(p []byte, at int64) (int, error) {
	f.calls = append(f.calls, "write")
	return f.File.WriteAt(p, at)
}

func (f *notingFile) Sync() error {
	f.calls = append(f.calls, "sync")
	return f.File.Sync()
}

// The trailer vouches for the index, and the recovery relies on both.
func TestARecoverySyncsAnIndexBeforeAndAfterItsTrailer(t *testing.T) {
	t.Parallel()
	inner, err := vfs.NewMem().Create("segment")
	f := &notingFile{File: inner}
	if err == nil {
		err = writeIndex(f, make([]byte, 2*segment.TrailerSize), 0)
	}
	if want := []string{"write", "sync", "write", "sync"}; err != nil || !slices.Equal(f.calls, want) {
		t.Errorf("the calls are %q, want %q: %v", f.calls, want, err)
	}
}
