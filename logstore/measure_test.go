package logstore

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestDeadBytesComeBackWhileMostRecordsLive(t *testing.T) {
	t.Parallel()
	const rounds, largeBytes = 60, 16 << 10
	large := strings.Repeat("x", largeBytes)
	dead := func(busy Shard) Op { return AppendBatch(busy, batchOf(1, large)) }
	key := func(Shard) Op { return Put("key", []byte(large)) }
	for name, c := range map[string]struct {
		keepers  int // shards that share the small records
		garbage  func(busy Shard) Op
		restarts bool // before the deletion, so that the books have counted everything as live
	}{
		"large records":                    {1, dead, false},
		"large records that die later":     {1, dead, true},
		"large records beside shared ones": {5, dead, true},
		"keys beside shared records":       {30, key, false},
		"keys":                             {1, key, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFanout(t, 1+c.keepers)
			busy, keepers := f.shards[0], f.shards[1:]
			for range rounds {
				f.commit(c.garbage(busy))
				for range 3 {
					f.commit(sharedBy(batchOf(1, strings.Repeat("s", 200)), keepers...)...)
				}
			}
			if c.restarts {
				f.verify()
				f.awaitSurvey()
			}
			f.commit(DropShard(busy))
			f.shards = keepers
			f.shrinksTo(rounds * largeBytes / 3)
		})
	}
}

func TestDeadBytesComeBackFromWithinABatch(t *testing.T) {
	t.Parallel()
	const batches, span, largeBytes = 30, 8, 24 << 10
	for _, codec := range []record.Codec{record.None, record.Zstd} {
		t.Run(codec.String(), func(t *testing.T) {
			t.Parallel()
			f := newFanout(t, 1)
			random, large := rand.NewChaCha8([32]byte{}), make([]byte, largeBytes/2)
			var larges []Range
			for n := range int64(batches) {
				_, _ = random.Read(large) // it never fails
				vs := append(slices.Repeat([]string{"small"}, span-1), hex.EncodeToString(large))
				f.commit(AppendBatch(1, compressed(t, codec, vs...)))
				larges = append(larges, Range{From: (n + 1) * span, To: (n+1)*span + 1})
			}
			before := f.verify().SegmentBytes
			f.awaitSurvey()
			f.commit(Delete(1, larges...))
			f.shrinksTo(before / 4)
		})
	}
}

func compressed(t *testing.T, codec record.Codec, values ...string) record.Batch {
	t.Helper()
	b := record.NewBuilder()
	b.SetCodec(codec)
	for _, v := range values {
		b.Append(1, nil, []byte(v), nil)
	}
	batch, err := b.Build()
	if err != nil {
		t.Fatal(err)
	}
	return batch
}

// awaitSurvey waits until all segments are measured as they are.
func (f *fanout) awaitSurvey() {
	f.t.Helper()
	f.clean()
	await(f.t, func() bool {
		f.s.mu.RLock()
		defer f.s.mu.RUnlock()
		return !slices.ContainsFunc(f.s.segs.sealed, (*sealedSegment).hasChanged)
	})
}

// shrinksTo waits until the segments take no more than limit, and verifies the store.
func (f *fanout) shrinksTo(limit int64) {
	f.t.Helper()
	f.s.sealActive()
	await(f.t, func() bool {
		f.clean()
		f.s.mu.RLock()
		defer f.s.mu.RUnlock()
		var size int64
		for _, g := range f.s.segs.sealed {
			size += g.size
		}
		if g := f.s.segs.active; g != nil {
			size += int64(g.pos)
		}
		return f.s.segs.sealing == nil && size <= limit
	})
	if r := f.verify(); r.SegmentBytes > limit {
		f.t.Errorf("the segments take %d bytes, want at most %d", r.SegmentBytes, limit)
	}
}

// A rewrite leaves batches that span more offsets than they have records.
func TestThinnedBatchesAreNotCopiedForEachDeletion(t *testing.T) {
	t.Parallel()
	f := newFanout(t, 1)
	for range 3 {
		f.commit(AppendBatch(1, batchOf(1, slices.Repeat([]string{strings.Repeat("x", 1000)}, 20)...)))
	}
	f.commit(Delete(1, Range{From: 0, To: 15}, Range{From: 21, To: 35}, Range{From: 41, To: 55}))
	f.verify()
	f.clean()
	if st := f.s.Stats(); st.LiveBytes < 17_000 || st.LiveBytes > 25_000 {
		t.Fatalf("18 records of 1,000 bytes count as %d", st.LiveBytes)
	}
	before := f.s.Stats().CopiedBytes
	f.commit(Delete(1, Range{From: 15, To: 16}))
	f.clean()
	if copied := f.s.Stats().CopiedBytes - before; copied > 0 {
		t.Errorf("%d bytes were copied for one deleted record", copied)
	}
}

func TestLargeRecordsThatDieOneByOneBesideSharedOnesAreMeasured(t *testing.T) {
	t.Parallel()
	const larges = 16
	f := newFanout(t, 16)
	for range larges {
		f.commit(AppendBatch(1, batchOf(1, strings.Repeat("x", 2000))))
		f.commit(sharedBy(batchOf(1, strings.Repeat("x", 500)), f.shards[1:]...)...)
	}
	before := f.verify().SegmentBytes
	for n := range int64(larges) {
		f.commit(TrimBefore(1, n+2))
		f.clean()
	}
	f.shrinksTo(before / 2)
}

func TestScatteredDeletionsAreBookedUnderTheDiskAlarm(t *testing.T) {
	t.Parallel()
	const records = 2 * (freedLimit + 100)
	disk := vfs.NewMem()
	s := openMem(t, disk, func(o *Options) { o.FreeMin = 1 << 20 })
	defer mustClose(t, s)
	many, sh := newShard(t, s, "many"), newShard(t, s, "q")
	mustCommit(t, s, AppendBatch(many, record.Empty(0, 2*rescanShare*records, 1, nil)))
	for range records / 4 {
		mustCommit(t, s, AppendBatch(sh, batchOf(1, "a", "b", "c", "d")))
	}
	awaitCleaning(t, s)
	var scattered [2][]Range
	for o := range int64(records) {
		scattered[o%2] = append(scattered[o%2], Range{From: o, To: o + 1})
	}
	before := s.Stats().LiveBytes
	mustCommit(t, s, Delete(sh, scattered[0]...), Delete(sh, scattered[1]...))
	disk.SetCapacity(diskUse(t, disk, "d") + 256<<10)
	await(t, func() bool { return s.Stats().LiveBytes < before/2 })
}

// failReads has reads fail that are made below the named function, while fails says so. Several
// steps of the cleaner read the same bytes, so only the caller tells them apart.
func failReads(caller string, fails func(vfs.Op) bool) func(*Options) {
	return func(o *Options) {
		o.FS = vfs.NewFault(o.FS, func(op vfs.Op) error {
			if op.Kind == vfs.OpRead && bytes.Contains(debug.Stack(), []byte(caller)) && fails(op) {
				return syscall.EMFILE
			}
			return nil
		})
	}
}

func TestSpaceComesBackAfterAFailedRead(t *testing.T) {
	t.Parallel()
	for _, caller := range []string{"measureSegment", "(*thinner).size", "(*cleaner).subtract"} {
		t.Run(caller, func(t *testing.T) {
			t.Parallel()
			var armed atomic.Bool
			f := newFanout(t, 1, failReads(caller, func(vfs.Op) bool { return armed.Swap(false) }))
			const largeBytes = 16 << 10
			f.commit(AppendBatch(1, batchOf(1, "a", "b", "c", strings.Repeat("x", largeBytes))))
			f.s.sealActive()
			await(t, func() bool { return f.s.Stats().LiveBytes > largeBytes && f.sealedCount() == 1 })
			f.awaitSurvey()
			armed.Store(true)
			f.commit(Delete(1, Range{From: 4, To: 5}))
			f.shrinksTo(largeBytes / 2)
			if armed.Load() {
				t.Error("no read has failed")
			}
		})
	}
}

// No later deletion has such a segment measured again.
func TestASegmentOfKeysIsCleanedAfterAFailedRead(t *testing.T) {
	t.Parallel()
	var failed atomic.Bool
	f := newFanout(t, 1, failReads("measureSegment", func(vfs.Op) bool { return !failed.Swap(true) }))
	const keyBytes = 16 << 10
	f.commit(Put("key", make([]byte, keyBytes)))
	f.shrinksTo(keyBytes / 2)
	if !failed.Load() {
		t.Error("no read has failed")
	}
}

func (f *fanout) sealedCount() int {
	f.s.mu.RLock()
	defer f.s.mu.RUnlock()
	return len(f.s.segs.sealed)
}

func TestASegmentThatCannotBeMeasuredIsReportedOnce(t *testing.T) {
	t.Parallel()
	var lines atomic.Int64
	f := newFanout(t, 1, failReads("measureSegment", func(vfs.Op) bool { return true }), func(o *Options) {
		o.Logger = seed.Logger(func(format string, args ...any) {
			if strings.Contains(fmt.Sprintf(format, args...), "cleaning") {
				lines.Add(1)
			}
		})
	})
	f.s.sealActive()
	await(t, func() bool { return lines.Load() > 0 })
	f.clean()
	if n := lines.Load(); n != 1 {
		t.Errorf("%d lines tell of one lasting failure", n)
	}
}

func TestAnUnreadableSegmentDoesNotKeepOthersFromBeingCleaned(t *testing.T) {
	t.Parallel()
	var armed, failed atomic.Bool
	s := openMem(t, vfs.NewMem(), failReads("(*cleaner).account", func(op vfs.Op) bool {
		fails := armed.Load() && strings.HasSuffix(op.Name, segmentName(1, 0))
		failed.CompareAndSwap(false, fails)
		return fails
	}))
	defer mustClose(t, s)
	const records, recordBytes = 20, 30 << 10
	first, rest := newShard(t, s, "first"), newShard(t, s, "rest")
	for range 2 {
		mustCommit(t, s, AppendBatch(first, batchOf(1, strings.Repeat("x", recordBytes-4<<10))))
	}
	for range records {
		mustCommit(t, s, AppendBatch(rest, batchOf(1, strings.Repeat("x", recordBytes))))
	}
	awaitCleaning(t, s)
	armed.Store(true)
	mustCommit(t, s, TrimBefore(first, 1), TrimBefore(rest, records)) // one round takes both
	await(t, failed.Load)
	await(t, func() bool { return s.Stats().ReclaimedBytes > records*recordBytes/2 })
}

func TestASegmentThatIsUnreadableFromTheStartDoesNotStopCleaning(t *testing.T) {
	t.Parallel()
	const records, recordBytes = 20, 30 << 10
	disk := vfs.NewMem()
	s := openMem(t, disk)
	first, rest := newShard(t, s, "first"), newShard(t, s, "rest")
	mustCommit(t, s, AppendBatch(first, batchOf(1, strings.Repeat("x", 50<<10))))
	for range records {
		mustCommit(t, s, AppendBatch(rest, batchOf(1, strings.Repeat("x", recordBytes))))
	}
	mustClose(t, s)
	s = openMem(t, disk, failReads("(*cleaner).account", func(op vfs.Op) bool {
		return strings.HasSuffix(op.Name, segmentName(1, 0))
	}))
	defer mustClose(t, s)
	mustCommit(t, s, TrimBefore(rest, records))
	await(t, func() bool { return s.Stats().ReclaimedBytes > records*recordBytes/2 })
}
