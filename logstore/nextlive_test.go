package logstore

import (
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
		s := openMem(t, vfs.NewMem(), func(o *Options) { o.checkpointsByHand = true })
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
