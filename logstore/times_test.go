package logstore

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestSyncsOfSmallGroupsAreNotBusyTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const write, sync = time.Millisecond, 20 * time.Millisecond
		var slow atomic.Bool
		disk := vfs.NewFault(vfs.NewMem(), func(op vfs.Op) error {
			if slow.Load() {
				<-time.After(map[vfs.OpKind]time.Duration{vfs.OpWrite: write, vfs.OpSync: sync}[op.Kind])
			}
			return nil
		})
		s := openMem(t, disk, func(o *Options) { o.SegmentBytes, o.CheckpointBytes = 4<<20, 64<<20 })
		defer mustClose(t, s)
		sh := newShard(t, s, "a")
		before := s.Times()
		slow.Store(true)
		defer slow.Store(false)

		mustCommit(t, s, AppendBatch(sh, batchOf(1, "small")))
		synctest.Wait() // a sync's time is added after its commits are answered
		if got := s.Times(); got.Writing != write || got.Syncing != 0 {
			t.Errorf("after a small group the times are %+v", got)
		}
		mustCommit(t, s, AppendBatch(sh, batchOf(1, strings.Repeat("x", aheadBytes))))
		synctest.Wait()
		got := s.Times()
		if got.Writing != 2*write || got.Syncing != sync || got.Ordering != 0 {
			t.Errorf("after a large group the times are %+v", got)
		}
		if got.Syncs.All != before.Syncs.All+2 || got.Syncs.Seconds != 2*sync.Seconds() {
			t.Errorf("two more syncs have turned %+v into %+v", before.Syncs, got.Syncs)
		}
	})
}
