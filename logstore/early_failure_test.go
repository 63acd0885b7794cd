package logstore

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// One commit is covered by the fsync that fails, and the other waits for the next.
func TestAFailedFsyncFailsEarlyCommits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var holds atomic.Bool
		syncResult := make(chan error, 1)
		disk := vfs.NewFault(vfs.NewMem(), func(op vfs.Op) error {
			if op.Kind == vfs.OpSync && holds.Swap(false) {
				return <-syncResult
			}
			return nil
		})
		s, err := Open(Options{Dir: "log", FS: disk, SegmentBytes: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		commit := func(txn Txn) Result {
			res, err := s.Commit(t.Context(), txn)
			if synctest.Wait(); err != nil {
				t.Fatal(err)
			}
			return res
		}
		created := commit(Txn{Do: []Op{CreateShard("a")}})
		sh, outcomes := created.Shard(0), make(chan error, 2)
		holds.Store(true)
		for range cap(outcomes) {
			commit(Txn{Do: []Op{AppendBatch(sh, batchOf(0, "x"))}, Early: true, OnDurable: func(err error) { outcomes <- err }})
		}
		if end, _ := s.UnsyncedEnd(sh); end != 2 || len(outcomes) > 0 {
			t.Errorf("during the fsync, %d records are readable early and %d are reported; want 2 and 0", end, len(outcomes))
		}

		syncResult <- errors.New("input/output error")
		for range cap(outcomes) {
			if err := <-outcomes; !errors.As(err, new(*FailedError)) {
				t.Errorf("a commit reports %v, want a FailedError", err)
			}
		}
		if _, next, _ := s.Bounds(sh); next != 0 {
			t.Errorf("ordinary readers see %d records that were never synced", next)
		}
	})
}
