package logstore

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

const fsyncTime = 8 * time.Millisecond

// slowSyncLog is a store with two shards, whose fsyncs take fsyncTime of simulated time.
type slowSyncLog struct {
	*Store
	t    *testing.T
	a, b Shard
}

func withSlowSyncs(t *testing.T, policy SyncPolicy, test func(*testing.T, *slowSyncLog)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var isSlow atomic.Bool
		disk := vfs.NewFault(vfs.NewMem(), func(op vfs.Op) error {
			if op.Kind == vfs.OpSync && isSlow.Load() {
				time.Sleep(fsyncTime)
			}
			return nil
		})
		s, err := Open(Options{Dir: "log", FS: disk, SegmentBytes: 1 << 20, Sync: policy})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		res, err := s.Commit(t.Context(), Txn{Do: []Op{CreateShard("a"), CreateShard("b")}})
		if synctest.Wait(); err != nil {
			t.Fatal(err)
		}
		isSlow.Store(true)
		defer isSlow.Store(false)
		test(t, &slowSyncLog{s, t, res.Shard(0), res.Shard(1)})
	})
}

// add appends a record, and returns how long that took.
func (l *slowSyncLog) add(sh Shard, wait Durability) time.Duration {
	builder, began := record.NewBuilder(), time.Now()
	builder.Append(0, nil, []byte("x"), nil)
	batch, _ := builder.Build()
	if _, err := l.Commit(l.t.Context(), Txn{Do: []Op{AppendBatch(sh, batch)}, Wait: wait}); err != nil {
		l.t.Error(err)
	}
	return time.Since(began)
}

func (l *slowSyncLog) expectReadable(sh Shard, synced, unsynced int64) {
	l.t.Helper()
	synctest.Wait()
	plain, _ := l.Read(sh, 0, 1<<20, nil)
	early, _ := l.Read(sh, 0, 1<<20, &Buffer{Unsynced: true})
	if end, _ := l.UnsyncedEnd(sh); plain.Next != synced || early.Next != unsynced || end != unsynced {
		l.t.Errorf("readers get %d and %d records, and the end is %d; want %d and %d", plain.Next, early.Next, end, synced, unsynced)
	}
}

func TestDeferredAppendsShareTheNextSync(t *testing.T) {
	withSlowSyncs(t, SyncAlways, func(t *testing.T, l *slowSyncLog) {
		l.DeferSyncs(l.b)
		l.add(l.b, Relaxed)
		synctest.Wait()
		if took := l.add(l.a, Durable); took != fsyncTime {
			t.Errorf("a commit after a deferred append took %v", took)
		}
		l.expectReadable(l.b, 1, 1)
		l.add(l.b, Relaxed)
		time.Sleep(relaxedDelay + fsyncTime)
		l.expectReadable(l.b, 2, 2)
		if took := l.add(l.b, Durable); took != fsyncTime {
			t.Errorf("a durable append to that shard took %v", took)
		}
	})
}

func TestOnlyLazyRecordsAreReadableDuringASync(t *testing.T) {
	withSlowSyncs(t, SyncAlways, func(t *testing.T, l *slowSyncLog) {
		l.add(l.a, Lazy)
		l.add(l.a, Relaxed)
		synctest.Wait() // the fsync has begun
		l.add(l.a, Lazy)
		l.add(l.b, Lazy)
		l.expectReadable(l.a, 0, 1)
		l.expectReadable(l.b, 0, 1)
		time.Sleep(fsyncTime)
		l.expectReadable(l.a, 2, 3)
		l.expectReadable(l.b, 0, 1)
	})
}

func TestWriteDuringASyncWaitsForTheNextOne(t *testing.T) {
	withSlowSyncs(t, SyncAlways, func(t *testing.T, l *slowSyncLog) {
		l.add(l.a, Relaxed)
		synctest.Wait()
		var committer sync.WaitGroup
		defer committer.Wait()
		committer.Go(func() {
			if took := l.add(l.a, Durable); took != 2*fsyncTime {
				t.Errorf("the commit took %v", took)
			}
		})
		synctest.Wait()
		l.add(l.b, Lazy) // makes the writer take their group now
		l.expectReadable(l.b, 0, 1)
		time.Sleep(fsyncTime)
		l.expectReadable(l.a, 1, 1)
	})
}

func TestIntervalPolicyConfirmsDuringASync(t *testing.T) {
	withSlowSyncs(t, SyncInterval, func(t *testing.T, l *slowSyncLog) {
		time.Sleep(l.opts.SyncInterval + fsyncTime/2)
		if took := l.add(l.a, Durable); took != 0 {
			t.Errorf("the commit took %v", took)
		}
		began := time.Now()
		if err := l.Sync(t.Context()); err != nil || time.Since(began) != fsyncTime/2+fsyncTime {
			t.Errorf("Sync took %v: %v", time.Since(began), err)
		}
	})
}

// expectSharedSyncs runs two steady committers. After some rounds, each must wait for one fsync.
func (l *slowSyncLog) expectSharedSyncs(after int) {
	var committers sync.WaitGroup
	for i := range 2 {
		committers.Go(func() {
			for round := range after + 9 {
				time.Sleep(time.Duration(i+1) * fsyncTime / 100)
				if took := l.add(l.a, Durable); round >= after && took > fsyncTime+fsyncTime/regroupDivisor {
					l.t.Errorf("commit %d took %v", round, took)
				}
			}
		})
	}
	committers.Wait()
}

func TestSteadyCommittersShareEachSync(t *testing.T) {
	withSlowSyncs(t, SyncAlways, func(t *testing.T, l *slowSyncLog) { l.expectSharedSyncs(1) })
}

func TestWhenDurableWaitsOnlyForTheSyncOfItsTransaction(t *testing.T) {
	withSlowSyncs(t, SyncAlways, func(t *testing.T, l *slowSyncLog) {
		began, took := time.Now(), make(chan time.Duration, 2)
		var seqs []uint64
		for range 2 { // the first starts an fsync, which the second misses
			l.add(l.a, Relaxed)
			seqs = append(seqs, l.LastSeq())
			synctest.Wait()
		}
		for _, seq := range seqs {
			Notifier{l.Store}.WhenDurable(seq, func(err error) {
				if err != nil || l.DurableSeq() < seq {
					t.Errorf("transaction %d is reported (%v) when %d is durable", seq, err, l.DurableSeq())
				}
				took <- time.Since(began)
			})
		}
		if first, second := <-took, <-took; first != fsyncTime || second < 2*fsyncTime {
			t.Errorf("the reports came after %v and %v", first, second)
		}
		l.Close()
		var reported error
		Notifier{l.Store}.WhenDurable(seqs[0], func(err error) { reported = err })
		if reported != ErrClosed || l.committers.Load() != 0 {
			t.Errorf("a closed store reports %v, and has %d committers", reported, l.committers.Load())
		}
	})
}

func TestSyncsStopWaitingForCommittersThatDoNotReturn(t *testing.T) {
	withSlowSyncs(t, SyncAlways, func(t *testing.T, l *slowSyncLog) {
		const commits = 1000
		var delayed atomic.Int64
		var committers sync.WaitGroup
		for range commits {
			time.Sleep(fsyncTime/5 + time.Microsecond)
			committers.Go(func() {
				if l.add(l.a, Durable) > 2*fsyncTime {
					delayed.Add(1)
				}
			})
		}
		committers.Wait()
		if n := delayed.Load(); n > commits/100 {
			t.Errorf("%d of %d commits waited for more than two fsyncs", n, commits)
		}
		l.expectSharedSyncs(regroupMemory)
	})
}
