package logstore

import (
	"errors"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// fillForCleaning fills some segments that no checkpoint needs, and returns the offsets at which
// they start.
func fillForCleaning(t *testing.T, s *Store, sh Shard) (starts []int64) {
	fill(t, s, sh, 400, 1)
	sealAndWait(t, s)
	if err := errors.Join(s.Checkpoint(), s.Checkpoint()); err != nil {
		t.Fatal(err)
	}
	awaitCleaning(t, s)
	s.mu.RLock()
	defer s.mu.RUnlock()
	starts = []int64{0}
	for i, g := range s.segs.sealed {
		starts = append(starts, starts[i]+int64(g.live))
	}
	return starts
}

func cleanAtOnce(o *Options) { o.CleanRate, o.manualCheckpoints = -1, true }

// expectAfterRestart checks the log, opens it, and compares the records from an offset on.
func expectAfterRestart(t *testing.T, disk *vfs.Mem, sh Shard, from int64, want []string) {
	t.Helper()
	if report := mustCheck(t, disk); !report.OK() {
		t.Errorf("the check found %v", report.Problems)
	}
	s := openMem(t, disk)
	defer mustClose(t, s)
	if got := values(t, s, sh, from, 1<<20); !slices.Equal(got, want) {
		t.Errorf("%d of %d records are left after a restart", len(got), len(want))
	}
}

func TestADeadSegmentThatStaysIsReplacedByItsNeighboursCopy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var stays atomic.Pointer[func(string) bool]
		disk := vfs.NewMem()
		s := openMem(t, stubbornDisk(disk, &stays), cleanAtOnce)
		sh := newShard(t, s, "q")
		starts := fillForCleaning(t, s, sh)
		drop := func(ranges ...Range) {
			mustCommit(t, s, Delete(sh, ranges...))
			time.Sleep(3 * failurePause)
		}
		drop(Range{From: starts[1] + 5, To: starts[2]}) // the second segment is now a generation ahead
		stays.Store(new(func(name string) bool { return name == segmentName(2, 1) }))
		drop(Range{From: starts[1], To: starts[2]}, Range{From: starts[3], To: starts[4]})
		names, _ := disk.List(s.dir)
		if !slices.Contains(names, segmentName(2, 1)) || slices.Contains(names, segmentName(4, 0)) {
			t.Errorf("only the first removal has failed, and the files are %v", names)
		}
		drop(Range{From: 5, To: starts[1]}, Range{From: starts[2] + 5, To: starts[3]})
		want := values(t, s, sh, 0, 1<<20)
		mustClose(t, s)
		expectAfterRestart(t, disk, sh, 0, want)
	})
}

// The process ends right after a copy was renamed. The power fails during the next start, right
// after that has removed the file which the copy replaces.
func TestAStartRemovesNoFileForACopyThatIsNotDurable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		// crashing crashes the disk at the operation that follows the chosen one.
		crashing := func(disk *vfs.Mem, left *atomic.Pointer[vfs.Mem], isChosen func(vfs.Op) bool) vfs.FS {
			var isDue atomic.Bool
			return vfs.NewFault(disk, func(op vfs.Op) error {
				if isDue.Swap(isChosen(op)) {
					left.Store(disk.Crash(vfs.CrashPlan{Kind: vfs.KeepAll}))
				}
				return nil
			})
		}
		var killed, interrupted atomic.Pointer[vfs.Mem]
		s := openMem(t, crashing(vfs.NewMem(), &killed, func(op vfs.Op) bool {
			return op.Kind == vfs.OpRename && strings.HasSuffix(op.Name, segmentSuffix+tmpSuffix)
		}), cleanAtOnce)
		sh := newShard(t, s, "q")
		starts := fillForCleaning(t, s, sh)
		want := values(t, s, sh, starts[1]-5, 1<<20)
		mustCommit(t, s, Delete(sh, Range{From: 0, To: starts[1] - 5}))
		time.Sleep(failurePause)
		s.Close() // its disk is gone
		_, err := Open(Options{Dir: s.dir, FS: crashing(killed.Load(), &interrupted, func(op vfs.Op) bool {
			return op.Kind == vfs.OpRemove && isSegment(op)
		})})
		if err == nil {
			t.Fatal("the start has removed no segment")
		}
		for i := range uint64(32) {
			disk := interrupted.Load().Crash(vfs.CrashPlan{Kind: vfs.Reorder, Rand: rand.New(rand.NewPCG(i, 0))})
			expectAfterRestart(t, disk, sh, starts[1]-5, want)
		}
	})
}

func TestCleaningRecoversFromADirectoryThatOnlyTookNewFiles(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var armed, onlyCopies atomic.Bool
		disk := vfs.NewMem()
		s := openMem(t, vfs.NewFault(disk, func(op vfs.Op) error {
			isSpared := onlyCopies.Load() && !strings.HasSuffix(op.Name, segmentSuffix+tmpSuffix)
			if armed.Load() && !isSpared && (op.Kind == vfs.OpRemove || op.Kind == vfs.OpRename) {
				return syscall.EPERM
			}
			return nil
		}), cleanAtOnce)
		defer mustClose(t, s)
		sh := newShard(t, s, "q")
		starts := fillForCleaning(t, s, sh)
		armed.Store(true)
		mustCommit(t, s, Delete(sh, Range{From: 5, To: starts[1]}))
		time.Sleep(failurePause)
		before, _ := disk.List(s.dir)
		for range 3 {
			mustCommit(t, s, Put("k", nil))
			if s.Checkpoint() == nil {
				t.Error("a checkpoint is taken")
			}
		}
		after, _ := disk.List(s.dir)
		after = slices.DeleteFunc(after, func(name string) bool {
			return slices.Contains(before, name) || !strings.Contains(name, checkpointSuffix)
		})
		if len(after) != 1 {
			t.Errorf("the failed checkpoints have left %v, want one file", after)
		}
		onlyCopies.Store(true)
		if err := s.Checkpoint(); err != nil {
			t.Errorf("a checkpoint fails because of the unfinished copy: %v", err)
		}
		armed.Store(false)
		time.Sleep(2 * skipFor)
		after, _ = disk.List(s.dir)
		if slices.ContainsFunc(after, func(name string) bool { return strings.HasSuffix(name, tmpSuffix) && !isEndMark(name) }) {
			t.Errorf("unfinished files remain among %v", after)
		}
		if n := s.Stats().RewrittenSegments; n != 1 {
			t.Errorf("%d segments were copied", n)
		}
	})
}

func TestACopyThatFoundNoRoomIsRepeatedInAnIdleLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var armed atomic.Bool
		s := openMem(t, vfs.NewFault(vfs.NewMem(), func(op vfs.Op) error {
			if armed.Load() && op.Kind == vfs.OpCreate && strings.HasSuffix(op.Name, segmentSuffix+tmpSuffix) {
				return syscall.ENOSPC
			}
			return nil
		}), cleanAtOnce)
		defer mustClose(t, s)
		sh := newShard(t, s, "q")
		starts := fillForCleaning(t, s, sh)
		armed.Store(true)
		mustCommit(t, s, Delete(sh, Range{From: 5, To: starts[1]}))
		time.Sleep(skipFor / 2)
		armed.Store(false)
		time.Sleep(2 * skipFor)
		if n := s.Stats().RewrittenSegments; n != 1 {
			t.Errorf("%d segments were copied", n)
		}
	})
}

func TestCheckpointsDoNotPileUpBehindOneThatStays(t *testing.T) {
	t.Parallel()
	var armed atomic.Bool
	disk := vfs.NewMem()
	s := openMem(t, vfs.NewFault(disk, func(op vfs.Op) error {
		if armed.Load() && op.Kind == vfs.OpRemove {
			return syscall.EPERM
		}
		return nil
	}), cleanAtOnce)
	defer mustClose(t, s)
	attempt := func(files int) {
		t.Helper()
		err := s.Checkpoint()
		names, _ := disk.List(s.dir)
		if (err != nil) != armed.Load() || len(checkpointIDs(names)) != files {
			t.Fatalf("a checkpoint gives the error %v, and leaves the files %v", err, names)
		}
	}
	mustCommit(t, s, Put("k", nil))
	attempt(1)
	mustCommit(t, s, Put("k", nil))
	attempt(2)
	armed.Store(true)
	attempt(3)
	attempt(3)
	armed.Store(false)
	attempt(2)
	if c := &s.checkpoints; c.oldest.Load() != c.newest.Load() {
		t.Errorf("cleaning waits at entry %d, and the checkpoints are at %d", c.oldest.Load(), c.newest.Load())
	}
}

// stubbornDisk removes and renames no file that stays says so of, while it is set.
func stubbornDisk(disk *vfs.Mem, stays *atomic.Pointer[func(string) bool]) vfs.FS {
	return vfs.NewFault(disk, func(op vfs.Op) error {
		if is := stays.Load(); is != nil && (op.Kind == vfs.OpRemove || op.Kind == vfs.OpRename) && (*is)(filepath.Base(op.Name)) {
			return syscall.EPERM
		}
		return nil
	})
}

func TestAFileThatCouldNotBeRemovedGoesWithoutARestart(t *testing.T) {
	t.Parallel()
	for _, restarts := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			var stays atomic.Pointer[func(string) bool]
			disk := vfs.NewMem()
			s := openMem(t, stubbornDisk(disk, &stays), cleanAtOnce)
			sh := newShard(t, s, "q")
			starts := fillForCleaning(t, s, sh)
			replaced, dead := segmentName(2, 0), segmentName(4, 0)
			stays.Store(new(func(name string) bool { return name == replaced || name == dead }))
			mustCommit(t, s, Delete(sh, Range{From: starts[1] + 5, To: starts[2]}, Range{From: starts[3], To: starts[4]}))
			time.Sleep(3 * failurePause)
			want := values(t, s, sh, 0, 1<<20)
			if restarts {
				mustClose(t, s)
				s = openMem(t, stubbornDisk(disk, &stays), cleanAtOnce)
			}
			for _, isThere := range []bool{true, false} {
				time.Sleep(3 * failurePause)
				if names, _ := disk.List(s.dir); slices.Contains(names, replaced) != isThere || slices.Contains(names, dead) != isThere {
					t.Errorf("with a restart: %v, and removals that fail: %v, the files are %v", restarts, isThere, names)
				}
				stays.Store(nil)
			}
			mustClose(t, s)
			expectAfterRestart(t, disk, sh, 0, want)
		})
	}
}

func TestAFileWithoutMeaningStopsNoStart(t *testing.T) {
	t.Parallel()
	for _, left := range []string{
		spareName(segmentName(900, 0)), segmentName(900, 1) + tmpSuffix,
		checkpointName(checkpointID{seq: 900}), checkpointName(checkpointID{seq: 900}) + tmpSuffix,
	} {
		synctest.Test(t, func(t *testing.T) {
			disk := vfs.NewMem()
			s := openMem(t, disk)
			mustCommit(t, s, Put("k", nil))
			if err := errors.Join(s.Checkpoint(), s.Checkpoint()); err != nil {
				t.Fatal(err)
			}
			mustClose(t, s)
			f, err := disk.Create(filepath.Join(s.dir, left))
			if err != nil || f.Close() != nil {
				t.Fatal(err)
			}
			var stays atomic.Pointer[func(string) bool]
			stays.Store(new(func(name string) bool { return name == left }))
			s = openMem(t, stubbornDisk(disk, &stays))
			defer mustClose(t, s)
			mustCommit(t, s, Put("k", nil))
			if oldest := s.checkpoints.oldest.Load(); oldest > 0 && strings.Contains(left, checkpointSuffix) {
				t.Errorf("beside %s, the log is cleaned up to entry %d", left, oldest)
			}
			stays.Store(nil)
			time.Sleep(3 * failurePause)
			if names, _ := disk.List(s.dir); slices.Contains(names, left) {
				t.Errorf("%s stays", left)
			}
		})
	}
}
