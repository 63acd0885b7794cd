package logstore

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestLazyRecordsWaitForASyncUnlessAReaderWaitsForThem(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, err := Open(Options{Dir: "log", FS: vfs.NewMem(), SegmentBytes: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		commit := func(wait Durability, op Op) Result {
			res, err := s.Commit(t.Context(), Txn{Do: []Op{op}, Wait: wait})
			if synctest.Wait(); err != nil {
				t.Fatal(err)
			}
			return res
		}
		created := commit(Durable, CreateShard("a"))
		sh, builder := created.Shard(0), record.NewBuilder()
		builder.Append(0, nil, []byte("x"), nil)
		batch, _ := builder.Build()
		var told atomic.Int64
		defer s.FollowGrowth(func([]Shard) { told.Add(1) })()
		expect := func(when string, synced, written int64) {
			t.Helper()
			synctest.Wait()
			plain, _ := s.Read(sh, 0, 1<<20, nil)
			early, _ := s.Read(sh, 0, 1<<20, &Buffer{Unsynced: true})
			if end, _ := s.UnsyncedEnd(sh); plain.Next != synced || early.Next != written || end != written || told.Load() != written {
				t.Fatalf("%s: readers get %d and %d records, the end is %d, and %d were told; want %d and %d",
					when, plain.Next, early.Next, end, told.Load(), synced, written)
			}
		}
		commit(Lazy, AppendBatch(sh, batch))
		time.Sleep(lazyDelay / 2)
		commit(Lazy, AppendBatch(sh, batch))
		expect("at first", 0, 2)
		time.Sleep(lazyDelay / 2)
		expect("after the delay", 2, 2)

		commit(Lazy, AppendBatch(sh, batch))
		commit(Relaxed, Put("k", nil))
		time.Sleep(relaxedDelay)
		expect("after a relaxed transaction", 3, 3)

		commit(Lazy, AppendBatch(sh, batch))
		grown := make(chan struct{}, 1)
		defer s.NotifyGrowth(sh, grown)()
		expect("when a reader begins to wait", 4, 4)
		<-grown
		commit(Lazy, AppendBatch(sh, batch))
		expect("while it waits", 5, 5)
		<-grown
	})
}

func TestEarlyRecordsWakeOrdinaryReadersOnlyAfterTheFsync(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var holds atomic.Bool
		release := make(chan error)
		disk := vfs.NewFault(vfs.NewMem(), func(op vfs.Op) error {
			if op.Kind == vfs.OpSync && holds.Swap(false) {
				return <-release
			}
			return nil
		})
		s, err := Open(Options{Dir: "log", FS: disk, SegmentBytes: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		created, err := s.Commit(t.Context(), Txn{Do: []Op{CreateShard("a")}})
		if err != nil {
			t.Fatal(err)
		}
		sh, ordinary, early := created.Shard(0), make(chan struct{}, 1), make(chan struct{}, 1)
		defer s.NotifyGrowth(sh, ordinary)()
		defer s.NotifyEarlyGrowth(sh, early)()
		holds.Store(true)
		_, err = s.Commit(t.Context(), Txn{Do: []Op{AppendBatch(sh, batchOf(0, "x"))}, Early: true, OnDurable: func(error) {}})
		if synctest.Wait(); err != nil || len(early) != 1 || len(ordinary) != 0 {
			t.Errorf("during the fsync, %d early and %d ordinary readers are woken: %v", len(early), len(ordinary), err)
		}
		close(release)
		<-ordinary
	})
}
