package producer

import (
	"context"
	"errors"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/internal/packtest"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
)

// shop is a store with a shard, and producers that append to it.
type shop struct {
	t     testing.TB
	fs    *vfs.Mem
	store *logstore.Store
	sh    logstore.Shard
	p     *Producers
	now   time.Time
	sync  logstore.SyncPolicy // of the next start

	bucket bucket.Bucket // of the next start
}

func newShop(t testing.TB) *shop {
	s := &shop{t: t, fs: vfs.NewMem(), now: time.Unix(1_000_000, 0)}
	s.open()
	res, err := s.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.CreateShard("t")}})
	if err != nil {
		t.Fatal(err)
	}
	s.sh = res.Shard(0)
	t.Cleanup(func() { s.store.Close() })
	return s
}

func (s *shop) open() {
	var err error
	if s.store, err = logstore.Open(logstore.Options{Dir: "log", FS: s.fs, Sync: s.sync, Bucket: s.bucket, SegmentBytes: 1 << 20}); err != nil {
		s.t.Fatal(err)
	}
	if s.p, err = New(Options{Store: s.store, Now: func() time.Time { return s.now }}); err != nil {
		s.t.Fatal(err)
	}
}

// crash loses what was not synced.
func (s *shop) crash() {
	s.fs = s.fs.Crash(vfs.CrashPlan{Kind: vfs.DropUnsynced})
	s.store.Close()
	s.open()
}

// batch is a batch of a producer.
func (s *shop) batch(id int64, epoch int16, first, count int32) record.Batch {
	b := record.NewBuilder()
	b.SetProducer(id, epoch, first)
	for i := range count {
		b.Append(s.now.UnixMilli(), nil, fmt.Appendf(nil, "%d", first+i), nil)
	}
	built, err := b.Build()
	if err != nil {
		s.t.Fatal(err)
	}
	return built
}

// produce does what a front-end does with a batch, and returns the offset that the producer is
// told.
func (s *shop) produce(id int64, epoch int16, first, count int32, remember bool) (offset int64, duplicate bool, err error) {
	_, next, err := s.store.Bounds(s.sh)
	if err != nil {
		s.t.Fatal(err)
	}
	d, err := s.p.Begin(Batch{s.sh, next, id, epoch, first, count})
	if err != nil {
		return -1, false, err
	}
	if d.Duplicate != nil {
		offset, err := s.p.Locate(s.t.Context(), d.Duplicate)
		return offset, true, err
	}
	txn := logstore.Txn{If: d.Conditions, Do: append(d.Ops, logstore.AppendBatch(s.sh, s.batch(id, epoch, first, count))), Wait: logstore.Durable}
	txn.Packed = s.store.Pack(s.t.Context(), txn.Do[len(txn.Do)-1:]) // nil unless the test packs
	res, err := s.store.Commit(s.t.Context(), txn)
	if err != nil {
		s.t.Fatal(err)
	}
	if remember {
		s.p.Appended(s.sh, id, epoch, first, res.Base(0))
	}
	return res.Base(0), false, nil
}

func wantError[E error](t *testing.T, err error) {
	t.Helper()
	if !errors.As(err, new(E)) {
		t.Fatalf("the error is %T %v", err, err)
	}
}

func (s *shop) newID() int64 {
	id, err := s.p.NewID(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	return id
}

func TestSequencesAreHeldTo(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	id := s.newID()
	next := func(epoch int16, first, count int32) {
		t.Helper()
		if _, dup, err := s.produce(id, epoch, first, count, true); err != nil || dup {
			t.Fatalf("sequence %d of epoch %d: duplicate %v, %v", first, epoch, dup, err)
		}
	}
	next(0, 0, 3)
	next(0, 3, 1)
	_, _, err := s.produce(id, 0, 5, 1, true)
	wantError[*OutOfOrderSequenceError](t, err) // 4 is missing
	_, _, err = s.produce(id, 0, 3, 2, true)
	wantError[*OutOfOrderSequenceError](t, err) // begins like a batch and is another
	_, _, err = s.produce(id, 1, 4, 1, true)
	wantError[*OutOfOrderSequenceError](t, err) // a new epoch begins with 0
	next(1, 0, 3)                               // as the first batch of the old epoch, and not the same
	_, _, err = s.produce(id, 0, 4, 1, true)
	wantError[*InvalidEpochError](t, err)
	next(1, 3, 1)
}

func TestDuplicateIsAnsweredWithTheOffsetOfTheFirst(t *testing.T) {
	t.Parallel()
	for _, remember := range []bool{true, false} {
		s := newShop(t)
		id, other := s.newID(), s.newID()
		var offsets []int64
		for i := range int32(8) {
			offset, _, err := s.produce(id, 0, 2*i, 2, remember)
			if err != nil {
				t.Fatal(err)
			}
			offsets = append(offsets, offset)
			if _, _, err := s.produce(other, 0, i, 1, remember); err != nil {
				t.Fatal(err)
			}
		}
		for i := range int32(8) {
			offset, dup, err := s.produce(id, 0, 2*i, 2, remember)
			if i < 3 {
				wantError[*OutOfOrderSequenceError](t, err) // not one of the last five
				continue
			}
			if err != nil || !dup || offset != offsets[i] {
				t.Fatalf("the repeated batch %d has offset %d, duplicate %v, %v; the first had %d", i, offset, dup, err, offsets[i])
			}
		}
		if _, next, _ := s.store.Bounds(s.sh); next != 24 {
			t.Fatalf("the shard goes to %d; a duplicate was appended", next)
		}
	}
}

// A duplicate whose original was deleted is one all the same; nobody knows its offset any more.
func TestDuplicateOfADeletedBatchHasNoOffset(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	id := s.newID()
	for i := range int32(3) {
		if _, _, err := s.produce(id, 0, i, 1, false); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := s.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.TrimBefore(s.sh, 2)}}); err != nil {
		t.Fatal(err)
	}
	for first, want := range map[int32]int64{1: -1, 2: 2} {
		if offset, dup, err := s.produce(id, 0, first, 1, false); err != nil || !dup || offset != want {
			t.Fatalf("sequence %d: offset %d, duplicate %v, %v", first, offset, dup, err)
		}
	}
}

func TestSequenceWraps(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	// A state as it is after 2^31-6 records.
	key := producerKey(s.sh, 7)
	state := producerState{epoch: 0, at: s.now.UnixMilli(), batches: []batchRange{{math.MaxInt32 - 9, math.MaxInt32 - 6, 0}}}
	if _, err := s.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.Put(key, state.encode())}}); err != nil {
		t.Fatal(err)
	}
	for _, first := range []int32{math.MaxInt32 - 5, math.MaxInt32 - 1, 2, 6} { // of 4 each: the second is MaxInt32-1, MaxInt32, 0, 1
		if _, dup, err := s.produce(7, 0, first, 4, false); err != nil || dup {
			t.Fatalf("sequence %d: duplicate %v, %v", first, dup, err)
		}
	}
	if offset, dup, err := s.produce(7, 0, math.MaxInt32-1, 4, false); err != nil || !dup || offset != 4 {
		t.Fatalf("offset %d, duplicate %v, %v", offset, dup, err)
	}
}

// Two connections of one producer send the same batch at the same time: one is appended.
func TestRacingDuplicatesAreStoredOnce(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	id := s.newID()
	for first := range int32(3) {
		a, err := s.p.Begin(Batch{Shard: s.sh, ProducerID: id, First: first, Count: 1})
		if err != nil {
			t.Fatal(err)
		}
		if _, _, err := s.produce(id, 0, first, 1, true); err != nil {
			t.Fatal(err)
		}
		_, err = s.store.Commit(t.Context(), logstore.Txn{If: a.Conditions, Do: append(a.Ops, logstore.AppendBatch(s.sh, s.batch(id, 0, first, 1)))})
		if !errors.Is(err, logstore.ErrConflict) {
			t.Fatalf("the second of two equal batches: %v", err)
		}
		if _, dup, err := s.produce(id, 0, first, 1, true); err != nil || !dup {
			t.Fatalf("begun again it is no duplicate: %v", err)
		}
	}
}

func TestProducerIDsNeverRepeat(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	r := seed.Rand(t)
	seen := map[int64]bool{}
	for range 10 {
		for range r.IntN(3 * idBlock) {
			id := s.newID()
			if seen[id] {
				t.Fatalf("%d was given out twice", id)
			}
			seen[id] = true
		}
		s.now = s.now.Add(time.Duration(r.IntN(100)) * time.Minute)
		if r.IntN(2) == 0 {
			if _, err := s.p.Sweep(); err != nil {
				t.Fatal(err)
			}
		}
		if r.IntN(2) == 0 {
			s.sync = []logstore.SyncPolicy{logstore.SyncAlways, logstore.SyncOS}[r.IntN(2)]
			s.crash()
		}
	}
}

func TestARestoredLogRepeatsNoProducerID(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	backup := s.fs.Crash(vfs.CrashPlan{Kind: vfs.DropUnsynced})
	s.store.Close()
	s.fs = s.fs.Crash(vfs.CrashPlan{Kind: vfs.DropUnsynced})
	s.open()
	survivor := s.newID()
	s.store.Close()
	s.fs, s.now = backup, s.now.Add(time.Second)
	s.open()
	for _, id := range []int64{s.newID(), survivor} {
		if _, dup, err := s.produce(id, 0, 0, 1, true); dup || err != nil {
			t.Fatalf("the first batch of producer %d: duplicate %v, %v", id, dup, err)
		}
	}
}

// What was sent before a crash and is sent again after it is stored once, wherever the crash was.
func TestCrashForgetsNoSequence(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	r := seed.Rand(t)
	id := s.newID()
	var offsets []int64
	for range 50 {
		first := int32(len(offsets))
		if r.IntN(3) == 0 && first > 0 {
			first -= 1 + r.Int32N(min(first, batchesKept))
		}
		offset, dup, err := s.produce(id, 0, first, 1, r.IntN(2) == 0)
		switch {
		case err != nil:
			t.Fatal(err)
		case dup != (int(first) < len(offsets)):
			t.Fatalf("sequence %d of %d: duplicate %v", first, len(offsets), dup)
		case dup && offset != offsets[first]:
			t.Fatalf("sequence %d is at %d, and was at %d", first, offset, offsets[first])
		case !dup:
			offsets = append(offsets, offset)
		}
		if r.IntN(4) == 0 {
			s.crash()
		}
	}
}

func TestSweepsKeepUpWithAShortRetention(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.p.opts.Expiry = time.Minute
	if next, err := s.p.Sweep(); err != nil || next != 15*time.Second {
		t.Errorf("the next sweep is in %v: %v", next, err)
	}
}

func TestIdleProducersAreForgotten(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	idle, busy := s.newID(), s.newID()
	for _, id := range []int64{idle, busy} {
		if _, _, err := s.produce(id, 0, 0, 1, true); err != nil {
			t.Fatal(err)
		}
	}
	sweep := func() {
		t.Helper()
		if next, err := s.p.Sweep(); err != nil || next != sweepInterval {
			t.Fatalf("again in %v, %v", next, err)
		}
	}
	seq := int32(1)
	for range 30 {
		s.now = s.now.Add(time.Hour)
		if _, _, err := s.produce(busy, 0, seq, 1, true); err != nil {
			t.Fatal(err)
		}
		seq++
		sweep()
	}
	if _, known := s.store.Get(producerKey(s.sh, idle)); known {
		t.Fatal("the idle producer is still known")
	}
	for _, again := range []bool{false, true} {
		if _, dup, err := s.produce(idle, 0, 1, 1, true); err != nil || dup != again {
			t.Fatalf("the forgotten producer goes on: duplicate %v, want %v; %v", dup, again, err)
		}
	}
	_, _, err := s.produce(busy, 0, seq+1, 1, true)
	wantError[*OutOfOrderSequenceError](t, err)

	if _, err := s.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.DropShard(s.sh), logstore.Remove("t")}}); err != nil {
		t.Fatal(err)
	}
	sweep()
	s.store.Scan(producerPrefix, func(key string, _ []byte) bool {
		t.Errorf("%q is left of a shard that is gone", key)
		return true
	})
}

func TestIDsOfAnEarlierReleaseAreRead(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.now = time.Unix(0, 0) // the stored counter is ahead of the clock
	withPairs := logstore.Put(idsKey, []byte{1, 100, 2, 10, 20, 30, 40})
	if _, err := s.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{withPairs}}); err != nil {
		t.Fatal(err)
	}
	if id := s.newID(); id != 100 {
		t.Errorf("the next id is %d, want 100", id)
	}
}

func TestLocateEndsWithItsContext(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := s.p.Locate(ctx, &Duplicate{Shard: s.sh}); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
}

func TestADuplicateDoesNotWaitForTheBucket(t *testing.T) {
	t.Parallel()
	s, faulty := newShop(t), buckettest.NewFaulty(buckettest.NewMemory())
	s.bucket = faulty
	s.crash()
	id := s.newID()
	for first := range int32(2) {
		if _, _, err := s.produce(id, 0, first, 1, false); err != nil {
			t.Fatal(err)
		}
	}
	if _, ok, err := s.store.Offload(t.Context(), s.sh, logstore.Offload{Before: 1, MinBytes: 1}); !ok {
		t.Fatalf("nothing was moved: %v", err)
	}
	faulty.Set(buckettest.Fail)
	for first, want := range []int64{-1, 1} {
		if offset, duplicate, err := s.produce(id, 0, int32(first), 1, false); offset != want || !duplicate || err != nil {
			t.Errorf("sequence %d: offset %d, duplicate %v, %v", first, offset, duplicate, err)
		}
	}
}

func TestTheOriginalInAPackIsLocatedWithoutTheBucket(t *testing.T) {
	t.Parallel()
	const records = 1000
	s, faulty := newShop(t), buckettest.NewFaulty(buckettest.NewMemory())
	s.bucket = faulty
	s.crash()
	packtest.Start(s.store)
	id := s.newID()
	if _, _, err := s.produce(id, 0, 0, records, false); s.store.LocalFrom(s.sh) != records {
		t.Fatalf("nothing was packed: %v", err)
	}
	s.crash()
	faulty.Set(buckettest.Fail)
	if offset, duplicate, err := s.produce(id, 0, 0, records, false); offset != 0 || !duplicate || err != nil {
		t.Errorf("offset %d, duplicate %v, %v", offset, duplicate, err)
	}
}

func BenchmarkBegin(b *testing.B) {
	s := newShop(b)
	id := s.newID()
	if _, _, err := s.produce(id, 0, 0, 1, true); err != nil {
		b.Fatal(err)
	}
	b.ReportAllocs()
	for b.Loop() {
		if _, err := s.p.Begin(Batch{Shard: s.sh, Next: 100, ProducerID: id, First: 1, Count: 10}); err != nil {
			b.Fatal(err)
		}
	}
}

func TestAProducerIsNotForgottenDuringItsTransaction(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	id := s.newID()
	var begin logstore.Txn
	_, _, err := s.produce(id, 0, 0, 1, true)
	if err = errors.Join(err, partition.Open(s.store, &begin, s.sh, id)); err != nil {
		t.Fatal(err)
	}
	s.now = s.now.Add(30 * time.Hour)
	for i, txn := range []logstore.Txn{begin, {Do: []logstore.Op{partition.Close(s.sh, id)}}} {
		_, failed := s.store.Commit(t.Context(), txn)
		_, err := s.p.Sweep()
		if _, known := s.store.Get(producerKey(s.sh, id)); known != (i == 0) || errors.Join(failed, err) != nil {
			t.Errorf("after step %d the producer is known: %v (%v, %v)", i, known, failed, err)
		}
	}
}
