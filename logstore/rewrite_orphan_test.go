package logstore

import (
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestACopyThatFailsAfterItsRenameReplacesNoLaterOne(t *testing.T) {
	t.Parallel()
	for name, failures := range map[string]int64{"the sync": 1, "the sync and the removal": 2} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { copyOverAnOrphan(t, failures) })
		})
	}
}

// copyOverAnOrphan has a copy of the first three segments fail, and then one of the second to the
// fourth succeed, which has a lower generation. It runs in a bubble.
func copyOverAnOrphan(t *testing.T, failures int64) {
	var armed atomic.Bool
	var due atomic.Int64
	disk := vfs.NewMem()
	s := openMem(t, vfs.NewFault(disk, func(op vfs.Op) error {
		switch {
		case op.Kind == vfs.OpRename && strings.HasSuffix(op.Name, segmentSuffix+tmpSuffix):
			if armed.Swap(false) {
				due.Store(failures)
			}
		case op.Kind == vfs.OpSyncDir, op.Kind == vfs.OpRemove && isSegment(op):
			if due.Add(-1) >= 0 {
				return syscall.EMFILE
			}
		}
		return nil
	}), cleanAtOnce)
	sh := newShard(t, s, "q")
	starts := fillForCleaning(t, s, sh)
	mostOf := func(i int) Range { return Range{From: starts[i] + 5, To: starts[i+1]} }
	drop := func(ranges ...Range) {
		mustCommit(t, s, Delete(sh, ranges...))
		time.Sleep(3 * failurePause)
	}
	drop(Range{From: 25, To: starts[1]})
	drop(mostOf(0)) // the first segment is now two generations ahead
	armed.Store(true)
	before, _ := disk.List(s.dir)
	drop(mostOf(1), mostOf(2))
	if after, _ := disk.List(s.dir); !slices.Equal(before, after) {
		t.Errorf("the failed copy has turned the files %v into %v", before, after)
	}
	drop(Range{From: 0, To: 5}, mostOf(3))
	time.Sleep(2 * skipFor)
	if armed.Load() {
		t.Error("no copy has failed")
	}

	want := values(t, s, sh, starts[1], 1<<20)
	mustClose(t, s)
	expectAfterRestart(t, disk, sh, starts[1], want)
}
