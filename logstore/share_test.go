package logstore

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore/internal/machine"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/segment"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// sharedBy returns the operations that append one batch to the shards.
func sharedBy(b record.Batch, shards ...Shard) []Op {
	ops := []Op{AppendBatch(shards[0], b)}
	for _, sh := range shards[1:] {
		ops = append(ops, ShareBatch(sh, b))
	}
	return ops
}

// fanout is a store beside its model. Shard n begins with n records of its own, so that a shared
// record has another offset in each shard.
type fanout struct {
	t      *testing.T
	disk   *vfs.Mem
	s      *Store
	m      *model
	shards []Shard
}

func newFanout(t *testing.T, shards int, change ...func(*Options)) *fanout {
	f := &fanout{t: t, disk: vfs.NewMem(), m: newModel()}
	f.s = openMem(t, f.disk, change...)
	t.Cleanup(func() { mustClose(t, f.s) })
	for n := 1; n <= shards; n++ {
		f.commit(CreateShard(fmt.Sprint(n)))
		f.commit(AppendBatch(Shard(n), batchOf(1, slices.Repeat([]string{"own"}, n)...)))
		f.shards = append(f.shards, Shard(n))
	}
	return f
}

func (f *fanout) commit(ops ...Op) {
	f.t.Helper()
	f.m.commit(Txn{Do: ops})
	mustCommit(f.t, f.s, ops...)
}

// publish appends batches of ten records of 1000 bytes to all shards.
func (f *fanout) publish(batches int) {
	for i := range batches {
		var vs []string
		for j := range 10 {
			vs = append(vs, fmt.Sprintf("%01000d", 10*i+j))
		}
		f.commit(sharedBy(batchOf(int64(i), vs...), f.shards...)...)
	}
}

// clean lets the cleaner do all that it wants to do with the sealed segments.
func (f *fanout) clean() {
	f.t.Helper()
	if err := errors.Join(f.s.Checkpoint(), f.s.Checkpoint()); err != nil {
		f.t.Fatal(err)
	}
	awaitCleaning(f.t, f.s)
}

// verify compares the store with the model before and after a restart, and has the files read by
// the check and by the second reader.
func (f *fanout) verify() *Report {
	f.t.Helper()
	f.compare()
	mustClose(f.t, f.s)
	report := mustCheck(f.t, f.disk)
	if !report.OK() {
		f.t.Fatalf("the check found %v", report.Problems)
	}
	for name, b := range files(f.t, f.disk) {
		if strings.HasSuffix(name, segmentSuffix) {
			tellSegment(b)
		}
	}
	f.s = openMem(f.t, f.disk)
	f.compare()
	return report
}

func (f *fanout) compare() {
	f.t.Helper()
	for id, sh := range f.m.shards {
		got, err := readAll(f.s, id, sh.first(), 30_000)
		if err != nil || !maps.Equal(got, sh.live) {
			f.t.Fatalf("the %d records of shard %d are not the %d of the model (%v)", len(got), id, len(sh.live), err)
		}
	}
}

func TestASharedBatchIsStoredOnce(t *testing.T) {
	t.Parallel()
	f := newFanout(t, 10)
	if report := f.verify(); report.Format != 1 {
		t.Errorf("a log without shared batches has format %d", report.Format)
	}
	f.commit(Put("begins a segment of version 1", nil))
	f.publish(30)
	r := f.verify()
	if r.Format != 2 || r.LiveRecords != 55+3000 || r.LiveBytes < 300_000 || r.LiveBytes > r.SegmentBytes || r.SegmentBytes > 320_000 {
		t.Errorf("300 records of 1000 bytes in 10 shards: %+v", r)
	}
}

func TestShareBatchStoresABatchThatTheOperationBeforeHasNot(t *testing.T) {
	t.Parallel()
	f := newFanout(t, 3)
	a, b := batchOf(1, "a"), batchOf(1, "b")
	f.commit(ShareBatch(1, a), ShareBatch(2, b), Put("k", nil), ShareBatch(3, b), ShareBatch(3, a))
	if report := f.verify(); report.Format != 1 {
		t.Errorf("the log has format %d", report.Format)
	}
}

func TestCleaningKeepsOnceWhatAnyShardNeeds(t *testing.T) {
	t.Parallel()
	f := newFanout(t, 10)
	f.publish(30)
	f.verify()
	ops := []Op{DropShard(1)} // the stored base offsets are this shard's
	for _, sh := range f.shards[1:] {
		for i := range int64(300) {
			if o := int64(sh) + i; i%10 != int64(sh%3*4) {
				ops = append(ops, Delete(sh, Range{From: o, To: o + 1}))
			}
		}
	}
	f.commit(ops...)
	f.clean()
	if r := f.verify(); r.Format != 2 || r.SegmentBytes > 130_000 {
		t.Errorf("90 records of 1000 bytes, each in three shards, take %d bytes in format %d", r.SegmentBytes, r.Format)
	}
}

func TestOneSlowShardCausesNoCopying(t *testing.T) {
	t.Parallel()
	f := newFanout(t, 10)
	f.publish(30)
	f.verify()
	for _, sh := range f.shards[:9] {
		f.commit(TrimBefore(sh, int64(sh)+300))
	}
	f.clean()
	if st := f.s.Stats(); st.CopiedBytes > 0 || st.LiveBytes < 300_000 {
		t.Errorf("one shard needs all 300,000 bytes: %d count as live, %d were copied", st.LiveBytes, st.CopiedBytes)
	}
	f.compare()
	f.commit(TrimBefore(10, 305))
	f.clean()
	if r := f.verify(); r.Format != 1 || r.SegmentBytes > 10_000 {
		t.Errorf("5 records of one shard take %d bytes in format %d", r.SegmentBytes, r.Format)
	}
}

func TestRandomDeletionsFromSharedBatchesMatchTheModel(t *testing.T) {
	t.Parallel()
	r := seed.Rand(t)
	f := newFanout(t, 4)
	rewritten := int64(0)
	for range 8 {
		r.Shuffle(len(f.shards), func(i, j int) { f.shards[i], f.shards[j] = f.shards[j], f.shards[i] })
		f.publish(8)
		var ops []Op
		for _, sh := range f.shards {
			for o := range f.m.shards[sh].next {
				if r.IntN(3) > 0 {
					ops = append(ops, Delete(sh, Range{From: o, To: o + 1}))
				}
			}
		}
		f.commit(ops...)
		f.clean()
		rewritten += f.s.Stats().RewrittenSegments
		f.verify()
	}
	if rewritten == 0 {
		t.Error("no segment was rewritten")
	}
}

func TestKeptEntriesStayWithinTheLimitOfOperations(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem()
	large := func(o *Options) { o.SegmentBytes = 8 << 20 }
	s := openMem(t, disk, large)
	live, dead := newShard(t, s, "live"), newShard(t, s, "dead")
	for range 2 {
		mustCommit(t, s, sharedBy(batchOf(1, "x"), slices.Repeat([]Shard{live}, MaxOps/2+1)...)...)
	}
	mustCommit(t, s, AppendBatch(dead, batchOf(1, strings.Repeat("x", 2<<20))), AppendBatch(dead, record.Empty(0, 1<<20, 1, nil)))
	mustCommit(t, s, DropShard(dead))
	mustClose(t, s)
	s = openMem(t, disk, large)
	await(t, func() bool { return s.Stats().RewrittenSegments > 0 })
	mustClose(t, s)
	if r := mustCheck(t, disk); !r.OK() || r.LiveRecords != MaxOps+2 {
		t.Errorf("%d live records, problems %v", r.LiveRecords, r.Problems)
	}
}

// One large live record beside many small dead ones makes a full segment look empty.
func TestCleaningMergesNoMoreThanOneFileHolds(t *testing.T) {
	t.Parallel()
	s := &Store{fs: vfs.NewMem(), opts: Options{SegmentBytes: 128 << 20}}
	s.cleaner.init(s)
	for range 100 {
		s.segs.addSealed(&sealedSegment{size: 128 << 20, index: &segment.Sealed{Offsets: 10_000}, counted: true, live: 2})
	}
	if _, run := s.cleaner.choose(); len(run) == 0 || len(run) >= 16 {
		t.Errorf("%d segments of 128 MiB are to become one file, which must stay below 2 GiB", len(run))
	}
}

func TestRepairOfAHeaderKeepsTheFormatVersion(t *testing.T) {
	t.Parallel()
	f := newFanout(t, 3)
	f.publish(3)
	mustClose(t, f.s)
	if err := f.disk.Corrupt("d/"+segmentName(2, 0), 8, 3); err != nil {
		t.Fatal(err)
	}
	f.s = openMem(t, f.disk, func(o *Options) { o.Repair = true })
	if r := f.verify(); r.Format != 2 {
		t.Errorf("the log has format %d", r.Format)
	}
}

func TestAProposalHasASharedBatchOnce(t *testing.T) {
	t.Parallel()
	order := newSharedOrder()
	f := newFanout(t, 3, func(o *Options) { o.Sequencer = order })
	f.publish(1)
	if p := order.proposals[len(order.proposals)-1]; VersionOf(p) != 2 || len(p)/10_000 != 1 {
		t.Errorf("a proposal of version %d has %d bytes", VersionOf(p), len(p))
	}
	large, spare := batchOf(1, strings.Repeat("x", 2<<20)), newShard(t, f.s, "not in the model")
	mustCommit(t, f.s, sharedBy(large, slices.Repeat([]Shard{spare}, 40)...)...)
	if r := f.verify(); r.Format != 2 {
		t.Errorf("the log has format %d", r.Format)
	}
}

func TestEntriesThatShareWronglyAreBad(t *testing.T) {
	t.Parallel()
	b := batchOf(1, "a", "b")
	first := slices.Clip(encodeAppended(nil, 1, 5, b.Len(), b.CRC()))
	plain, marked := appendStored(nil, b, 5, false), appendStored(nil, b, 5, true)
	for name, c := range map[string]struct {
		meta, body []byte
		says       string
	}{
		"no append before":  {encodeShared(nil, 2, 0), nil, "does not follow an append"},
		"a drop between":    {encodeShared(append(first, byte(machine.OpDropShard), 3), 2, 0), plain, "does not follow an append"},
		"not marked":        {encodeShared(first, 2, 0), plain, "leader epoch 0"},
		"marked and alone":  {first, marked, "leader epoch 1"},
		"offsets overflow":  {encodeShared(first, 2, math.MaxInt64), marked, "invalid length"},
		"operation cut off": {append(first, byte(machine.OpShare), 2), marked, "is truncated or has an invalid length"},
	} {
		_, err := decodeEntry(&segment.Entry{Kind: segment.KindTxn, Meta: c.meta, Body: c.body}, nil)
		if err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v, want %q", name, err, c.says)
		}
	}
}

func TestAWideFanoutDoesNotFillTheMemoryWithItsIndex(t *testing.T) {
	t.Parallel()
	const segmentBytes, shards = 16 << 20, 400
	s := openMem(t, vfs.NewMem(), func(o *Options) { o.SegmentBytes = segmentBytes })
	defer mustClose(t, s)
	var all []Shard
	for n := range shards {
		all = append(all, newShard(t, s, fmt.Sprint(n)))
	}
	messages := 5 * s.maxIndexed() / shards
	for range messages {
		mustCommit(t, s, sharedBy(batchOf(1, "m"), all...)...)
		// One index is being filled while the one before it is written.
		if taken := s.Stats().IndexBytes; taken > segmentBytes+segmentBytes/8 {
			t.Fatalf("the indexes take %d bytes", taken)
		}
	}
	if err := errors.Join(s.Checkpoint(), s.Checkpoint()); err != nil {
		t.Fatal(err)
	}
	awaitCleaning(t, s)
	if live, _ := s.Live(all[shards-1]); live != int64(messages) || s.Stats().CopiedBytes > 0 {
		t.Errorf("%d of %d records are live, and %d bytes were copied", live, messages, s.Stats().CopiedBytes)
	}
}
