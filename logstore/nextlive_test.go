package logstore

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestNextStoredStopsAtDeletedBatchesOnTheDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const gap = 1 << 24
		s := openMem(t, vfs.NewMem(), func(o *Options) { o.manualCheckpoints = true })
		defer mustClose(t, s)
		sh := newShard(t, s, "q")
		expect := func(when string, want int64) {
			t.Helper()
			if got, err := s.NextStored(sh, 5); err != nil || got != want {
				t.Errorf("%s: offset %d, want %d (%v)", when, got, want, err)
			}
		}
		mustCommit(t, s, AppendBatch(sh, batchOf(1, "kept")))
		sealAndWait(t, s)
		mustCommit(t, s, AppendBatch(sh, record.Empty(1, gap-1, -1, nil)))
		mustCommit(t, s, Delete(sh, Range{From: 1, To: gap}))
		sealAndWait(t, s)
		expect("before cleaning", 5)
		for range keptCheckpoints {
			if err := s.Checkpoint(); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Second)
		mustCommit(t, s, AppendBatch(sh, batchOf(1, "deleted")), AppendBatch(sh, batchOf(1, "live")))
		mustCommit(t, s, Delete(sh, Range{From: gap, To: gap + 1}))
		expect("in the active segment", gap)
		sealAndWait(t, s)
		expect("in a sealed segment", gap)
	})
}

func TestAWalkOfTheIndexListsNoRuns(t *testing.T) {
	t.Parallel()
	s := openMem(t, vfs.NewMem())
	defer mustClose(t, s)
	sh, b := newShard(t, s, "q"), batchOf(1, "a", "b", "c")
	mustCommit(t, s, AppendBatch(sh, b), AppendBatch(sh, b), AppendBatch(sh, b))
	mustCommit(t, s, Delete(sh, Range{From: 1, To: 2}, Range{From: 3, To: 8}))
	var bases []int64
	err := s.walkShard(t.Context(), sh, 0, func(l *located) bool {
		bases = append(bases, l.Base)
		return l.from == l.to
	})
	if err != nil || !slices.Equal(bases, []int64{0, 6}) {
		t.Errorf("the walk has visited %v: %v", bases, err)
	}
}
