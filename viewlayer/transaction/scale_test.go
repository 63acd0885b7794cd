package transaction

import (
	"errors"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// footprint is what a log costs after its start.
type footprint struct {
	keys                  int
	checkpoint, replayed  int64
	heapBefore, heapAfter uint64 // the restart
	start                 time.Duration
}

func liveHeap() uint64 {
	runtime.GC()
	runtime.GC() // empties the pools
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// expireAndRestart lets retention take all records, and everything else expire.
func (f *fixture) expireAndRestart() (p footprint) {
	f.pass(f.opts.IDExpiry)
	next, err := f.store.Next(f.events.shard())
	f.must(err)
	_, err = f.store.Commit(f.t.Context(), logstore.Txn{Do: []logstore.Op{logstore.TrimBefore(f.events.shard(), next)}})
	f.must(err)
	f.sweep()
	f.must(f.store.Checkpoint())
	p.checkpoint, p.heapBefore = f.store.Stats().CheckpointBytes, liveHeap()
	f.must(f.store.Close())
	began := time.Now()
	f.open()
	p.start = time.Since(began)
	p.keys, p.replayed, p.heapAfter = f.store.Stats().Keys, f.store.Recovery.ReplayedEntries, liveHeap()
	return p
}

// abortMany aborts ten transactions under each of so many ids. Every tenth writes to the queue.
func (f *fixture) abortMany(ids int) {
	for i := range ids {
		p := f.newProducer(fmt.Sprint("producer-", i))
		f.must(errors.Join(f.write(p, f.queue, 1), f.end(p, false)))
		for range 9 {
			f.must(errors.Join(f.write(p, f.events, 1), f.end(p, false)))
		}
	}
}

// expectNoTrace compares a log after many aborted transactions with the same log after ten. A
// start reads the checkpoint and replays the entries behind it, so these stand for its time.
func expectNoTrace(t *testing.T, ids int) (before, after footprint) {
	f := newFixture(t, logstore.Options{Dir: t.TempDir(), Sync: logstore.SyncOS, SegmentBytes: 8 << 20})
	f.abortMany(1)
	before = f.expireAndRestart()
	f.abortMany(ids)
	if keys := f.store.Stats().Keys; keys < 11*ids {
		t.Fatalf("%d keys before the expiry", keys)
	}
	after = f.expireAndRestart()
	t.Logf("before %+v, after %+v", before, after)
	if after.keys != before.keys || after.replayed > before.replayed || after.checkpoint > before.checkpoint+4<<10 {
		t.Error("the expired transactions have left something")
	}
	return before, after
}

func TestExpiredTransactionsLeaveNothing(t *testing.T) {
	t.Parallel()
	expectNoTrace(t, 30)
}

func TestExpiryScalesToAMillionAbortedTransactions(t *testing.T) {
	seed.Soak(t)
	before, after := expectNoTrace(t, 100_000)
	if after.heapBefore > before.heapBefore+8<<20 || after.heapAfter > before.heapAfter+1<<20 || after.start > before.start+time.Second/2 {
		t.Error("memory or the time of a start has grown")
	}
}
