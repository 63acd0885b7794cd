package transaction

import (
	"errors"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
)

const segmentBytes = 64 << 10

func onDisk(t *testing.T, fs vfs.FS) *fixture {
	t.Parallel()
	return newFixture(t, logstore.Options{Dir: "log", FS: fs, SegmentBytes: segmentBytes, CheckpointBytes: segmentBytes})
}

func TestOnlyUnusedIDsExpire(t *testing.T) {
	f := onDisk(t, vfs.NewMem())
	unused, used, open := f.newProducer("unused"), f.newProducer("used"), f.newProducer("open")
	f.pass(f.opts.IDExpiry - time.Second)
	f.must(errors.Join(f.write(used, f.events, 1), f.end(used, true), f.write(open, f.events, 1)))
	f.pass(time.Second)
	f.sweep()
	f.expectError(f.write(unused, f.events, 1), ErrUnknownID)
	f.must(errors.Join(f.write(used, f.events, 1), f.end(used, true), f.end(open, true)))
	f.expectCommitted(3, 0)
	// The id's next producer has a new producer id, so the old one stays out.
	f.newProducer("unused")
	f.expectError(f.write(unused, f.events, 1), ErrUnknownID)
}

// A consumer that is told of an abort skips the producer's batches until it meets the marker.
func TestAnAbortWhoseMarkerIsGoneIsNotNamed(t *testing.T) {
	f := onDisk(t, vfs.NewMem())
	p, sh := f.newProducer("a"), f.events.shard()
	f.must(errors.Join(f.write(p, f.events, 1), f.end(p, false), f.write(p, f.events, 1), f.end(p, true)))
	for _, want := range []struct{ first, named int }{{0, 1}, {2, 0}} {
		f.must(f.store.AwaitDurable(t.Context()))
		chunk, err := f.store.Read(sh, 0, 1<<20, new(logstore.Buffer))
		f.must(err)
		kept, aborted := Committed(f.store, f.events.Topic, sh, chunk.Batches, 4)
		if kept[0].BaseOffset() != int64(want.first) || len(aborted) != want.named {
			t.Errorf("the batches begin at %d with the aborts %v, want %+v", kept[0].BaseOffset(), aborted, want)
		}
		_, err = f.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.Delete(sh, logstore.Range{From: 1, To: 2})}})
		f.must(err)
	}
}

func TestTheLongestTimeoutIsEnforced(t *testing.T) {
	f := onDisk(t, vfs.NewMem())
	for timeout, want := range map[time.Duration]error{0: ErrTimeout, f.opts.TimeoutMax: nil, f.opts.TimeoutMax + 1: ErrTimeout} {
		_, err := f.Init(t.Context(), Producer{Namespace: "/", ID: "a", Session: NoSession}, timeout)
		f.expectError(err, want)
	}
}

// However the last epoch ends, the id goes on with a new producer id, and the old session is out.
func TestEpochsRollOverToANewProducerID(t *testing.T) {
	for name, end := range map[string]func(f *fixture, p *Producer) (committed int){
		"commit":       func(f *fixture, p *Producer) int { return f.endTwice(p, true) },
		"abort":        func(f *fixture, p *Producer) int { return f.endTwice(p, false) },
		"new producer": func(f *fixture, p *Producer) int { *p = *f.newProducer(p.ID); return 0 },
		"timeout": func(f *fixture, p *Producer) int {
			f.pass(time.Minute)
			f.sweep()
			var err error
			p.Session, err = f.Init(f.t.Context(), *p, time.Minute)
			f.must(err)
			return 0
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := onDisk(t, vfs.NewMem())
			p := f.newProducer("a")
			e, err := f.load(nameOf(p.Namespace, p.ID))
			f.must(err)
			e.Epoch = math.MaxInt16 - 1
			p.Session, err = f.replace(t.Context(), e, e.state)
			old := *p
			f.must(errors.Join(err, f.write(p, f.events, 1), f.write(p, f.queue, 1)))
			n := end(f, p)
			if err := f.write(&old, f.events, 1); p.ProducerID == old.ProducerID || p.Epoch < 0 || p.Epoch > 1 || !dependsOnState(err) {
				t.Fatalf("after %v comes %v, and the old session writes with %v", old.Session, p.Session, err)
			}
			f.must(errors.Join(f.write(p, f.events, 1), f.write(p, f.queue, 1), f.end(p, true)))
			f.expectCommitted(n+1, n+1)
		})
	}
}

// endTwice ends a transaction as a client that misses the first answer. It returns 1 for a commit.
func (f *fixture) endTwice(p *Producer, commit bool) int {
	missed := *p
	if f.must(errors.Join(f.end(&missed, commit), f.end(p, commit))); missed != *p {
		f.t.Fatalf("the answers are %v and %v", missed, *p)
	}
	if commit {
		return 1
	}
	return 0
}

// The keys of a commit change before it is durable. Store.Hold hides the records until then.
func TestNothingIsReadBeforeItsCommitIsDurable(t *testing.T) {
	var stalled atomic.Bool
	release := make(chan struct{})
	f := onDisk(t, vfs.NewFault(vfs.NewMem(), func(op vfs.Op) error {
		if op.Kind == vfs.OpSync && stalled.Load() {
			<-release
		}
		return nil
	}))
	p := f.newProducer("a")
	f.must(errors.Join(f.write(p, f.events, 1), f.write(p, f.queue, 1)))
	id, ended, woken := p.ProducerID, make(chan error), make(chan struct{}, 1)
	stalled.Store(true)
	go func() { ended <- f.end(p, true) }()
	for open := true; open; time.Sleep(time.Millisecond) {
		_, open = partition.OpenSince(f.store, f.queue.shard(), id)
	}
	early := f.committed(f.events) + f.committed(f.queue)
	defer f.store.NotifyGrowth(f.queue.shard(), woken)()
	close(release)
	if f.must(<-ended); early > 0 || len(woken) == 0 || f.store.Holds(f.queue.shard()) != nil {
		t.Errorf("%d records were read early; %d readers were woken", early, len(woken))
	}
	f.expectCommitted(1, 1)
}

// An open transaction keeps consumers from making room, so it must be able to end on a full disk.
func TestTransactionsEndOnAFullDisk(t *testing.T) {
	mem := vfs.NewMem()
	f := onDisk(t, mem)
	mem.SetCapacity(16 * segmentBytes)
	committing, aborting, silent := f.newProducer("committing"), f.newProducer("aborting"), f.newProducer("silent")
	for _, p := range []*Producer{silent, aborting, committing} {
		f.must(errors.Join(f.write(p, f.events, 1), f.write(p, f.queue, 1)))
	}
	var err error
	for err == nil {
		err = f.write(aborting, f.events, 1000)
	}
	if !errors.As(err, new(*logstore.DiskFullError)) {
		t.Fatal(err)
	}
	f.must(errors.Join(f.end(committing, true), f.end(aborting, false)))
	f.expectCommitted(0, 0)
	f.pass(time.Minute)
	f.sweep()
	f.expectCommitted(1, 1)
}

func TestTheLogAndTheMetricsTellWhoHoldsUpAQueue(t *testing.T) {
	f := onDisk(t, vfs.NewMem())
	slow, other := f.newProducer("slow"), f.newProducer("other")
	f.must(errors.Join(f.write(slow, f.events, 1), f.write(slow, f.queue, 1), f.write(other, f.events, 1)))
	for range 3 {
		f.sweep()
		f.pass(reportAfter)
	}
	const line = `transaction \"slow\" in vhost '/' has been open for 10s and will be aborted after 1m0s; it holds up the consumers of: \"jobs\"`
	if log, m := f.logged.String(), f.Metrics(); strings.Count(log, "\n") != 1 || !strings.Contains(log, line) || m != (Metrics{IDs: 2, Open: 2, OldestMillis: 30_000}) {
		t.Errorf("%+v, and the log has %s", m, log)
	}
	f.must(errors.Join(f.end(other, true), f.write(other, f.events, 1), f.end(other, false), f.write(other, f.events, 1)))
	f.newProducer("other")
	f.pass(time.Minute)
	f.sweep()
	if log, m := f.logged.String(), f.Metrics(); !strings.Contains(log, `held up the consumers of: \"events\", \"jobs\"`) || m != (Metrics{Committed: 1, Aborted: 2, TimedOut: 1, IDs: 2}) {
		t.Errorf("%+v, and the log has %s", m, log)
	}
	f.sweep()
	for open := range f.reported.Range {
		t.Errorf("%v is still remembered", open)
	}
}
