package vhostquota

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// fixture is a vhost with one shard, whose limits all have the same value.
type fixture struct {
	Vhost
	t     *testing.T
	shard logstore.Shard
	now   time.Time
}

func newFixture(t *testing.T, limit int64) *fixture {
	store, err := logstore.Open(logstore.Options{Dir: "log", FS: vfs.NewMem(), SegmentBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	f := &fixture{t: t, now: time.Unix(1e9, 0)}
	f.Vhost = New(store, func() time.Time { return f.now }).Of("v")
	f.q.Limits.Reader = func(string, string) func() (int64, bool) { return func() (int64, bool) { return limit, true } }
	f.q.EachShard = func(_ string, each func(string, logstore.Shard)) { each("q", f.shard) }
	f.commit(logstore.CreateShard("s"))
	raw, _ := store.Get("s")
	f.shard, _ = logstore.ParseShardValue(raw)
	return f
}

func (f *fixture) commit(ops ...logstore.Op) {
	if _, err := f.q.store.Commit(f.t.Context(), logstore.Txn{Do: ops}); err != nil {
		f.t.Fatal(err)
	}
}

// append stores n batches with one record each, and returns their sizes.
func (f *fixture) append(n, valueBytes int) (sizes []int64) {
	var ops []logstore.Op
	for range n {
		b := record.NewBuilder()
		b.Append(0, nil, make([]byte, valueBytes), nil)
		batch, _ := b.Build()
		ops, sizes = append(ops, logstore.AppendBatch(f.shard, batch)), append(sizes, int64(batch.Len()))
	}
	f.commit(ops...)
	return sizes
}

func TestBytesAreExactWhileRecordsComeAndGo(t *testing.T) {
	f, random := newFixture(t, 0), rand.New(rand.NewPCG(seed.Of(t), 0))
	var sizes []int64 // by offset; 0 for a deleted record
	for range 10 {
		sizes = append(sizes, f.append(1000, 1)...)
	}
	for step := range 60 {
		sizes = append(sizes, f.append(1+random.IntN(200), random.IntN(1000))...)
		from := random.IntN(len(sizes))
		to := min(from+1+random.IntN(500), len(sizes))
		f.commit(logstore.Delete(f.shard, logstore.Range{From: int64(from), To: int64(to)}))
		clear(sizes[from:to])
		var want int64
		for _, size := range sizes {
			want += size
		}
		f.now = f.now.Add(storageMaxAge)
		if got := f.Measure(t.Context(), Bytes); got != want || f.TopicBytes()["q"] != want {
			t.Fatalf("step %d: measured %d bytes, want %d", step, got, want)
		}
	}
	if n := len(f.account().storage.shards[f.shard].spans); n > 2*len(sizes)/spanCost+1 {
		t.Errorf("%d batches have %d spans", len(sizes), n)
	}
}

func TestABurstStopsAtTheQuotaAndConsumedBytesDoNotCount(t *testing.T) {
	f := newFixture(t, 10_000)
	for i := range int64(100) {
		if err := f.Admit(Bytes, 1000); err != nil {
			t.Fatalf("an empty vhost is refused: %v", err)
		}
		f.append(1, 1000)
		f.commit(logstore.TrimBefore(f.shard, i+1))
	}
	for stored := 0; f.Admit(Bytes, 1000) == nil; f.append(1, 1000) {
		if stored++; stored > 10 {
			t.Fatal("the quota is exceeded by more than one write")
		}
	}
	if err := f.Admit(Bytes, 1); !errors.As(err, new(*logstore.DiskFullError)) {
		t.Errorf("got %v, which no publisher would retry", err)
	}
	f.commit(logstore.TrimBefore(f.shard, 105))
	f.now = f.now.Add(-time.Hour)
	if err := f.Admit(Bytes, 1); err != nil {
		t.Errorf("after a deletion, with a clock that was set back: %v", err)
	}
}

func TestDeletedRecordsOfALiveBatchDoNotCount(t *testing.T) {
	f, b := newFixture(t, 50_000), record.NewBuilder()
	for range 100 {
		b.Append(0, nil, make([]byte, 1000), nil)
	}
	batch, _ := b.Build()
	f.commit(logstore.AppendBatch(f.shard, batch))
	f.commit(logstore.TrimBefore(f.shard, 50), logstore.Delete(f.shard, logstore.Range{From: 55, To: 95}))
	if got, want := f.Measure(t.Context(), Bytes), int64(batch.Len()/10); got != want {
		t.Errorf("measured %d bytes, want %d", got, want)
	}
}

func TestUnevenBatchesCountTheirLiveBytes(t *testing.T) {
	const batches, large = 40, 1 << 20 // more than one measurement weighs
	f, b := newFixture(t, 1), record.NewBuilder()
	b.Append(0, nil, make([]byte, large), nil)
	b.Append(0, nil, make([]byte, 100), nil)
	batch, _ := b.Build()
	for range batches {
		f.commit(logstore.AppendBatch(f.shard, batch))
	}
	f.Measure(t.Context(), Bytes)
	for i := range int64(batches) {
		f.commit(logstore.Delete(f.shard, logstore.Range{From: 2 * i, To: 2*i + 1}))
	}
	var measured []int64
	for range 4 {
		f.now = f.now.Add(thinnedAfter)
		measured = append(measured, f.Measure(t.Context(), Bytes))
	}
	// A batch that the cleaner has rewritten meanwhile counts with its whole header.
	if last := measured[3]; last < batches*100 || last > batches*(120+record.HeaderSize) {
		t.Errorf("%d records of 100 bytes are measured as %v", batches, measured)
	}
}

func TestIncompressibleRecordsOfACompressedBatchCountInFull(t *testing.T) {
	f, b := newFixture(t, 1), record.NewBuilder()
	noise := make([]byte, 10_000)
	rand.NewChaCha8([32]byte{}).Read(noise)
	b.SetCodec(record.Zstd)
	b.Append(0, nil, make([]byte, 1<<20), nil)
	b.Append(0, nil, noise, nil)
	batch, _ := b.Build()
	f.commit(logstore.AppendBatch(f.shard, batch))
	f.commit(logstore.TrimBefore(f.shard, 1))
	if got := f.Measure(t.Context(), Bytes); got < int64(len(noise)) || got > int64(batch.Len()) {
		t.Errorf("%d random bytes in a batch of %d are measured as %d", len(noise), batch.Len(), got)
	}
}

func TestWeighedSpansAreMeasuredAgainAfterTheEstimates(t *testing.T) {
	now, of := time.Unix(1e9, 0), &storage{hasQuota: true, allowance: 1, round: 5, estimated: 4}
	s, thinned := shardSize{of: of}, span{Range: logstore.Range{To: 10}, live: 1, at: now.Add(-thinnedAfter)}
	if s.isStale(thinned, now) {
		t.Error("a weighed span takes the allowance of the estimates")
	}
	of.round++
	if !s.isStale(thinned, now) {
		t.Error("a span that the cleaner may have shrunk is never measured again")
	}
}

func TestTheMarginBeginsAtTheUsageAndFollowsDeletions(t *testing.T) {
	const write = 256 << 10 // a quarter of the margin
	f := newFixture(t, 1000)
	f.append(20, write)
	useMargin := func() (writes int) {
		for f.now = f.now.Add(storageMaxAge); writes < 10 && f.AdmitWithMargin(Bytes, write) == nil; writes++ {
			f.append(1, write)
			f.now = f.now.Add(storageMaxAge)
		}
		return writes
	}
	if writes := useMargin(); writes != 4 {
		t.Errorf("far above the quota, %d writes are admitted, want 4", writes)
	}
	f.commit(logstore.TrimBefore(f.shard, 10))
	if writes := useMargin(); writes != 4 {
		t.Errorf("after a deletion, %d writes are admitted, want 4", writes)
	}
	f.commit(logstore.TrimBefore(f.shard, 20))
	f.now = f.now.Add(storageMaxAge)
	f.Measure(t.Context(), Bytes)
	f.append(3, write) // as other nodes do
	if writes := useMargin(); writes != 1 {
		t.Errorf("after other nodes have used the margin, %d writes are admitted, want 1", writes)
	}
}
