package logstore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/bucketretry"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/direct"
	"github.com/polylog-broker/polylog/logstore/record"
)

// packing is a store that writes packs while it has no key "ended".
type packing struct{ *tiered }

var testPacking = Packing{MinBytes: 6 << 10, Permit: func(context.Context) (string, Condition, error) {
	return "packs/1/", KeyAbsent("ended"), nil
}}

// withPacks runs a test in simulated time.
func withPacks(t *testing.T, test func(*testing.T, packing), change ...func(*Options)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		x := packing{newTiered(t, 0, change...)}
		x.StartPacking(testPacking)
		test(t, x)
	})
}

// restart empties the cache.
func (x packing) restart(change ...func(*Options)) {
	mustClose(x.t, x.Store)
	x.open(change...)
	x.StartPacking(testPacking)
}

// batch returns the shard's next batch, with records of a kilobyte.
func (x packing) batch(records int) record.Batch {
	var all []string
	base := len(x.want)
	for i := range records {
		all = append(all, fmt.Sprintf("%01000d", base+i))
		x.want = append(x.want, fmt.Sprint(base+i, "=", all[i]))
	}
	return batchOf(int64(base), all...)
}

// smallBatches returns the appends of batches that are just too small for a remote reference.
func (x packing) smallBatches(n int) (do []Op) {
	for range n {
		value := strings.Repeat("s", direct.BatchMin-record.HeaderSize-20)
		x.want = append(x.want, fmt.Sprint(len(x.want), "=", value))
		do = append(do, AppendBatch(x.sh, batchOf(1, value)))
	}
	return do
}

// prepare uploads batches with so many records each, and returns their transaction.
func (x packing) prepare(records ...int) (t Txn) {
	for _, n := range records {
		t.Do = append(t.Do, AppendBatch(x.sh, x.batch(n)))
	}
	t.Packed = x.Pack(x.t.Context(), t.Do)
	return t
}

func (x packing) finish(t Txn) {
	x.t.Helper()
	_, err := x.Commit(x.t.Context(), t)
	succeed(x.t, err)
}

func (x packing) write(records ...int) { x.finish(x.prepare(records...)) }

func (x packing) remoteRefs() (all []RemoteObject) {
	succeed(x.t, x.EachPacked(x.t.Context(), x.sh, func(b RemoteObject) bool {
		all = append(all, b)
		return true
	}))
	return all
}

func (x packing) expectRemoteRefsAt(want ...int64) {
	x.t.Helper()
	var got []int64
	for _, b := range x.remoteRefs() {
		got = append(got, b.From)
	}
	if !slices.Equal(got, want) {
		x.t.Fatalf("the stubs are at %v, want %v", got, want)
	}
}

func TestOnlyLargeBatchesOfLargeCommitsArePacked(t *testing.T) {
	withPacks(t, func(t *testing.T, x packing) {
		x.write(5)
		small := x.smallBatches(23)
		x.finish(Txn{Do: small, Packed: x.Pack(t.Context(), small)})
		mustClose(t, x.Store)
		if r := mustCheck(t, x.disk); r.Format != 1 || slices.Max(x.checkpointVersions()) != 1 || x.faulty.Calls(buckettest.Put) > 0 {
			t.Fatalf("without a stub the log has the formats %d and %v", r.Format, x.checkpointVersions())
		}
		x.restart()
		mixed := slices.Concat(ops(AppendBatch(x.sh, x.batch(5))), x.smallBatches(1), ops(AppendBatch(x.sh, x.batch(5))))
		x.finish(Txn{Do: mixed, Packed: x.Pack(t.Context(), mixed)})
		x.write(1)
		x.expectRemoteRefsAt(28, 34)
		x.expectAll()
		if gets := x.faulty.Calls(buckettest.Get); gets > 0 || x.LocalFrom(x.sh) != 39 {
			t.Errorf("the writer has made %d downloads, and its records are local from %d", gets, x.LocalFrom(x.sh))
		}
		x.restart()
		x.expectAll()
		if gets := x.faulty.Calls(buckettest.Get); gets != 1 || slices.Max(x.checkpointVersions()) != 3 {
			t.Errorf("one block has taken %d downloads, and the checkpoints have the versions %v", gets, x.checkpointVersions())
		}
	})
}

func TestWritersShareAPack(t *testing.T) {
	withPacks(t, func(t *testing.T, x packing) {
		var writers sync.WaitGroup
		for i := range 10 {
			a, b, value := newShard(t, x.Store, fmt.Sprint("a", i)), newShard(t, x.Store, fmt.Sprint("b", i)), fmt.Sprintf("%08000d", i)
			writers.Go(func() {
				do := sharedBy(batchOf(1, value), a, b)
				x.finish(Txn{Do: do, Packed: x.Pack(t.Context(), do[:1])})
			})
			defer func() { expectValues(t, x.Store, a, "0="+value); expectValues(t, x.Store, b, "0="+value) }()
		}
		writers.Wait()
		if stats := x.PackStats(); stats.Packs != 1 || stats.Bytes > 90_000 || len(x.PackMarks()) != 20 {
			t.Errorf("%+v, with the marks %v", stats, x.PackMarks())
		}
		x.restart()
	})
}

func TestNoRemoteRefIsCommittedAfterItsPermit(t *testing.T) {
	withPacks(t, func(t *testing.T, x packing) {
		early, late := x.prepare(8), x.prepare(8)
		early.If = []Condition{KeyIs("ready", []byte{1})}
		if _, err := x.Commit(t.Context(), early); !errors.Is(err, ErrConflict) {
			t.Fatalf("the writer's own condition: %v", err)
		}
		mustCommit(t, x.Store, Put("ready", []byte{1}))
		x.finish(early)
		changed := late
		changed.Packed = x.Pack(t.Context(), late.Do, KeyAbsent("ready"))
		x.finish(changed)
		late = x.prepare(8)
		mustCommit(t, x.Store, Put("ended", nil))
		x.finish(late)
		x.expectRemoteRefsAt(0)
		x.expectAll()
	})
}

func TestNoConfirmNeedsTheBucket(t *testing.T) {
	withPacks(t, func(t *testing.T, x packing) {
		var remoteRefs []int64
		for _, fault := range []buckettest.Fault{buckettest.Fail, buckettest.FailAfter, buckettest.Hang, buckettest.Throttle, buckettest.Full} {
			x.faulty.Set(fault)
			var waited time.Duration
			puts := x.faulty.Calls(buckettest.Put)
			for range 30 {
				began := time.Now()
				x.write(8)
				waited += time.Since(began)
				time.Sleep(time.Second)
			}
			if puts = x.faulty.Calls(buckettest.Put) - puts; waited > packStall+time.Second || puts > 7*bucketretry.Attempts || x.PackStats().Failure == nil {
				t.Errorf("fault %d: the writer has waited %v, for %d uploads: %+v", fault, waited, puts, x.PackStats())
			}
			x.expectRemoteRefsAt(remoteRefs...)
			x.faulty.Set(buckettest.None)
			for synctest.Wait(); x.PackStats().Failure != nil; time.Sleep(time.Second) {
				x.write(8)
			}
			remoteRefs = append(remoteRefs, int64(len(x.want)))
			x.write(8)
		}
		x.restart()
		x.expectRemoteRefsAt(remoteRefs...)
		x.expectAll()
	})
}

func TestOneRefusedRequestIsNoFailure(t *testing.T) {
	withPacks(t, func(t *testing.T, x packing) {
		x.faulty.Set(buckettest.Throttle)
		time.AfterFunc(packLinger+time.Millisecond, func() { x.faulty.Set(buckettest.None) })
		x.write(8)
		x.expectRemoteRefsAt(0)
	})
}

// hangsIfLarge never answers the upload of a large object.
type hangsIfLarge struct{ bucket.Bucket }

func (b hangsIfLarge) Put(ctx context.Context, name string, data []byte) error {
	if len(data) > 50_000 {
		<-ctx.Done()
		return ctx.Err()
	}
	return b.Bucket.Put(ctx, name, data)
}

func TestOneStalledPackAmongOthersIsNoFailure(t *testing.T) {
	withPacks(t, func(t *testing.T, x packing) {
		x.faulty = buckettest.NewFaulty(hangsIfLarge{buckettest.NewMemory()})
		x.restart()
		stalled := batchOf(1, strings.Repeat("x", 60_000))
		go x.Pack(t.Context(), ops(AppendBatch(x.sh, stalled)))
		for range 10 {
			time.Sleep(time.Second)
			x.write(8)
		}
		if stats := x.PackStats(); len(x.remoteRefs()) != 10 || stats.FallbackBytes != int64(stalled.Len()) {
			t.Errorf("%d stubs: %+v", len(x.remoteRefs()), stats)
		}
	})
}

func TestOneFailedPackAmongOthersIsNoFailure(t *testing.T) {
	withPacks(t, func(t *testing.T, x packing) {
		x.write(8)
		x.faulty.Set(buckettest.Fail)
		x.write(8)
		x.faulty.Set(buckettest.None)
		x.write(8)
		if stats := x.PackStats(); len(x.remoteRefs()) != 2 || stats.Failure != nil {
			t.Errorf("%d stubs: %+v", len(x.remoteRefs()), stats)
		}
		x.expectAll()
	})
}

// answersLate stores an object at once, and answers after a time.
type answersLate struct {
	bucket.Bucket
	delay *atomic.Int64
}

func (b answersLate) Put(ctx context.Context, name string, data []byte) error {
	defer time.Sleep(time.Duration(b.delay.Load()))
	return b.Bucket.Put(ctx, name, data)
}

func TestNoWriterWaitsForASlowBucket(t *testing.T) {
	withPacks(t, func(t *testing.T, x packing) {
		var delay atomic.Int64
		x.faulty = buckettest.NewFaulty(answersLate{buckettest.NewMemory(), &delay})
		x.restart()
		delay.Store(int64(4 * time.Second))
		var waited time.Duration
		for range 60 {
			began := time.Now()
			x.write(8)
			waited += time.Since(began)
			time.Sleep(time.Second)
		}
		if stats := x.PackStats(); waited > 13*time.Second || !strings.Contains(fmt.Sprint(stats.Failure), "slow") || stats.UploadTime != 4*time.Second {
			t.Errorf("the writer has waited %v: %+v", waited, stats)
		}
		delay.Store(0)
		for range 15 {
			x.write(8)
			time.Sleep(time.Second)
		}
		if stats := x.PackStats(); stats.Failure != nil || len(x.remoteRefs()) <= 3 {
			t.Errorf("%d stubs with a quick bucket: %+v", len(x.remoteRefs()), stats)
		}
		x.expectAll()
	})
}

// thinLine takes a time for each byte of an upload.
type thinLine struct {
	bucket.Bucket
	perByte *atomic.Int64
}

func (b thinLine) Put(ctx context.Context, name string, data []byte) error {
	select {
	case <-time.After(time.Duration(b.perByte.Load() * int64(len(data)))):
		return b.Bucket.Put(ctx, name, data)
	case <-ctx.Done():
		return ctx.Err()
	}
}

func TestPacksResumeOnlyWhenTheLineCarriesTheTraffic(t *testing.T) {
	withPacks(t, func(t *testing.T, x packing) {
		var perByte atomic.Int64
		x.faulty = buckettest.NewFaulty(thinLine{buckettest.NewMemory(), &perByte})
		x.restart()
		perByte.Store(int64(time.Second))
		x.write(8)
		for _, line := range []int64{10_000, 35_000, 100_000} { // the traffic is 80,000 bytes a second
			perByte.Store(int64(time.Second) / line)
			for range 150 {
				x.Pack(t.Context(), ops(AppendBatch(x.sh, batchOf(1, strings.Repeat("x", 8000)))))
				time.Sleep(100 * time.Millisecond)
				if x.PackStats().Failure == nil && line < 80_000 {
					t.Fatalf("packs resume at %d bytes a second", line)
				}
			}
		}
		if err := x.PackStats().Failure; err != nil {
			t.Error(err)
		}
	})
}

func TestAPackGathersForItsLinger(t *testing.T) {
	withPacks(t, func(t *testing.T, x packing) {
		p := *x.packer.packing.Load()
		p.Linger = 250 * time.Millisecond
		x.StartPacking(p)
		var writers sync.WaitGroup
		for range 20 {
			appends := ops(AppendBatch(x.sh, x.batch(8)))
			writers.Go(func() { x.Pack(t.Context(), appends) })
			time.Sleep(49 * time.Millisecond)
		}
		writers.Wait()
		if stats := x.PackStats(); stats.Packs != 4 || stats.FallbackBytes != 0 {
			t.Errorf("a second of writes has made %+v", stats)
		}
	})
}

func TestAnBlockerIsNotBlamedOnTheProducer(t *testing.T) {
	withPacks(t, func(t *testing.T, x packing) {
		p := testPacking
		p.Blocker = func() error { return buckettest.ErrInjected }
		x.StartPacking(p)
		x.Pack(t.Context(), ops(AppendBatch(x.sh, x.batch(100)))) // the node is busy now
		if _, way := x.PackFrom(t.Context(), new(direct.Producer), ops(AppendBatch(x.sh, x.batch(1)))); way != direct.Refused {
			t.Errorf("the way is %v", way)
		}
	})
}

func TestAWriterKeepsTimeForItsCommit(t *testing.T) {
	withPacks(t, func(t *testing.T, x packing) {
		x.faulty.Set(buckettest.Hang)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if packed := x.Pack(ctx, ops(AppendBatch(x.sh, x.batch(8)))); packed != nil || ctx.Err() != nil {
			t.Errorf("%v, %v", packed, ctx.Err())
		}
	})
}

func TestNoRemoteRefLeavesOrEntersTheStore(t *testing.T) {
	withPacks(t, func(t *testing.T, x packing) {
		x.write(100)
		if e := x.Locate(x.sh, 0, 1<<20, &Buffer{}); e != nil {
			e.Close()
			t.Error("an extent promises bytes that the bucket may not send")
		}
		x.restart()
		x.faulty.Set(buckettest.Fail)
		chunk, err := x.Read(x.sh, 0, 1, &Buffer{HeadersOnly: true})
		succeed(t, err)
		if _, err := x.Commit(t.Context(), Txn{Do: ops(AppendBatch(x.sh, chunk.Batches[0]))}); !errors.As(err, new(*InvalidError)) {
			t.Errorf("appending a header: %v", err)
		}
	})
}

func TestAnUnreadablePackIsAnErrorAndNoGap(t *testing.T) {
	withPacks(t, func(t *testing.T, x packing) {
		x.write(1)
		x.write(8)
		x.write(8)
		x.write(1)
		remoteRefs := x.remoteRefs()
		own, other := make([]byte, remoteRefs[0].Size), make([]byte, remoteRefs[1].Size)
		for i, p := range [][]byte{own, other} {
			_, err := x.faulty.Get(t.Context(), remoteRefs[i].Name, 0, p)
			succeed(t, err)
		}
		flipped := slices.Clone(own)
		flipped[500]++
		for i, content := range [][]byte{nil, own[:5000], flipped, other} {
			succeed(t, x.faulty.Delete(t.Context(), remoteRefs[0].Name))
			if content != nil {
				succeed(t, x.faulty.Put(t.Context(), remoteRefs[0].Name, content))
			}
			x.restart()
			for range 2 { // before and after the download
				before, err := x.Read(x.sh, 0, 1<<20, nil)
				succeed(t, err)
				at, err := x.Read(x.sh, 1, 1<<20, nil)
				if before.Next != 1 || at.Next != 1 || !errors.As(err, new(*BucketError)) || x.Damage() != nil {
					t.Fatalf("case %d: the reads go on at %d and %d: %v", i, before.Next, at.Next, err)
				}
			}
			_, moved, err := x.Offload(t.Context(), x.sh, Offload{Before: 18, MinBytes: 1})
			if moved || err == nil || x.VerifyObject(t.Context(), remoteRefs[0]) == nil || x.VerifyObject(t.Context(), remoteRefs[1]) != nil {
				t.Fatalf("case %d: a merge or a check has not seen what is lost: %v", i, err)
			}
		}
		succeed(t, x.faulty.Put(t.Context(), remoteRefs[0].Name, own))
		time.Sleep(2 * reservationTTL)
		x.expectAll()
	})
}

func TestADeletedBatchIsCleanedOnlyWithItsPack(t *testing.T) {
	withPacks(t, func(t *testing.T, x packing) {
		x.write(8, 100)
		x.restart(onlyOwnCheckpoints)
		mustCommit(t, x.Store, TrimBefore(x.sh, 8))
		for _, fault := range []buckettest.Fault{buckettest.Fail, buckettest.Lose, buckettest.None} {
			x.faulty.Set(fault)
			time.Sleep(time.Second)
			_, err := x.ReadWithDeleted(x.sh, 0, 1, &Buffer{})
			if errors.Is(err, ErrCleaned) != (fault == buckettest.Lose) || (err == nil) != (fault == buckettest.None) {
				t.Errorf("fault %d: %v", fault, err)
			}
		}
	})
}

func TestRecoveryAndCleaningNeverAskTheBucket(t *testing.T) {
	withPacks(t, func(t *testing.T, x packing) {
		other := newShard(t, x.Store, "other")
		for range 20 {
			x.write(8)
			fill(t, x.Store, other, 12, 4)
		}
		mustCommit(t, x.Store, DropShard(other), Delete(x.sh, Range{From: 1, To: 7}, Range{From: 8, To: 100}))
		x.want = slices.Concat(x.want[:1], x.want[7:8], x.want[100:])
		_, hash := x.Hash()
		x.disk = diskWith(t, files(t, x.disk)) // as a killed process leaves it
		x.restart(onlyOwnCheckpoints)
		x.checkpointAndClean(2)
		if _, now := x.Hash(); now != hash || x.Recovery.ReplayedEntries == 0 || x.Stats().RewrittenSegments == 0 {
			t.Fatalf("the hash is %x after %x: %+v", now, hash, x.Stats())
		}
		mustClose(t, x.Store)
		if r := mustCheck(t, x.disk); !r.OK() || x.faulty.Calls(buckettest.Get) > 0 {
			t.Fatalf("%d downloads, and the problems %v", x.faulty.Calls(buckettest.Get), r.Problems)
		}
		if _, err := Open(Options{FS: x.disk, Dir: "d"}); !errors.As(err, new(*NoBucketError)) {
			t.Fatalf("opening without the bucket: %v", err)
		}
		x.restart()
		x.expectAll()
	}, onlyOwnCheckpoints)
}

func TestARemoteRefIsHealedWithoutTheBucket(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := buckettest.NewFaulty(buckettest.NewMemory())
		w := newProxyQueues(t, func(o *Options) { o.Bucket = b })
		x := packing{&tiered{Store: w.stores[0], t: t, sh: newShard(t, w.stores[0], "direct")}}
		x.StartPacking(testPacking)
		x.write(8)
		w.settle()
		flipText(t, w.disks[1], x.remoteRefs()[0].Name)
		x.Store = w.stores[1]
		if x.expectRemoteRefsAt(0); b.Calls(buckettest.Get) > 0 || x.Stats().CorruptReads == 0 {
			t.Errorf("%d downloads: %+v", b.Calls(buckettest.Get), x.Stats())
		}
		x.expectAll()
	})
}

func TestLimitsCountTheOriginalBytes(t *testing.T) {
	withPacks(t, func(t *testing.T, x packing) {
		plain := newShard(t, x.Store, "plain")
		for range 10 {
			txn := x.prepare(8, 1)
			x.finish(txn)
			mustCommit(t, x.Store, AppendBatch(plain, txn.change(0).Batch), AppendBatch(plain, txn.change(1).Batch))
		}
		measure := func(sh Shard) string {
			values(t, x.Store, sh, 0, 1<<20) // so that no read is cut short by a download
			chunk, err := x.Read(sh, 0, 30_000, nil)
			return strings.Join([]string{
				fmt.Sprint(chunk.Next, err), fmt.Sprint(x.Size(t.Context(), sh)), fmt.Sprint(x.DueBytes(t.Context(), sh, 50, 1)),
				fmt.Sprint(x.FirstKept(t.Context(), sh, Retention{MaxBytes: 30_000})), fmt.Sprint(x.Measure(sh, 0, 1<<20, &Buffer{})),
				fmt.Sprint(x.dueRange(t.Context(), sh, 0, Offload{Before: 90, MaxBytes: 30_000})), fmt.Sprint(x.OffsetByTime(t.Context(), sh, 40)),
			}, "; ")
		}
		for range 2 { // by the index in memory, and by the sealed one
			if local, _ := x.LocalSize(t.Context(), x.sh); measure(x.sh) != measure(plain) || local > 15_000 {
				t.Errorf("with %d local bytes\ngot  %s\nwant %s", local, measure(x.sh), measure(plain))
			}
			x.restart()
		}
	})
}

func TestAMarkStaysUntilItsRecordsAreMergedOrDeleted(t *testing.T) {
	withPacks(t, func(t *testing.T, x packing) {
		x.write(1)
		x.write(8)
		stale := x.PackMarks()
		x.write(8, 8)
		x.write(1)
		x.offload(17)
		if err := x.ForgetPackMarks(t.Context(), stale); !errors.Is(err, ErrConflict) {
			t.Fatalf("forgetting a mark that has grown: %v", err)
		}
		succeed(t, x.ForgetPackMarks(t.Context(), x.PackMarks()))
		if got, want := x.PackMarks(), (PackMark{x.sh, "packs/1/", Range{From: 1, To: 25}, false}); len(got) != 1 || got[0] != want {
			t.Fatalf("the marks are %v", got)
		}
		mustCommit(t, x.Store, Delete(x.sh, Range{From: 17, To: 25}))
		x.want = slices.Delete(x.want, 17, 25)
		succeed(t, x.ForgetPackMarks(t.Context(), x.PackMarks()))
		for name := range maps.Keys(buckettest.Sizes(t, x.faulty, "packs/")) {
			succeed(t, x.faulty.Delete(t.Context(), name))
		}
		x.restart()
		x.expectAll()
		if got := x.checkpointVersions(); len(x.PackMarks()) > 0 || slices.Max(got) != 2 {
			t.Errorf("the marks are %v, and the checkpoints have the versions %v", x.PackMarks(), got)
		}
	})
}

func TestRemoteRefsAreReadAhead(t *testing.T) {
	withPacks(t, func(t *testing.T, x packing) {
		for range 50 {
			x.write(8)
		}
		x.restart()
		x.faulty.Set(buckettest.Hang)
		for _, c := range []struct{ bytes, downloads int }{{1, 1}, {1 << 20, maxDownloads}} {
			_, err := x.Read(x.sh, 0, c.bytes, &Buffer{NoWait: true})
			if synctest.Wait(); !errors.Is(err, ErrNotYet) || x.faulty.Hanging() != c.downloads {
				t.Errorf("a read of %d bytes has begun %d downloads: %v", c.bytes, x.faulty.Hanging(), err)
			}
		}
		x.faulty.Set(buckettest.None)
		if x.expectAll(); x.faulty.Calls(buckettest.Get) != 50 {
			t.Errorf("%d downloads for 50 packs", x.faulty.Calls(buckettest.Get))
		}
	})
}

func TestPacksStayWithinTheCache(t *testing.T) {
	const cache = 1 << 20
	memory := budget.New(64 << 20)
	withPacks(t, func(t *testing.T, x packing) {
		for range 50 {
			x.write(100)
			_, err := x.Read(x.sh, int64(len(x.want)/2), cache, nil)
			if held := x.RemoteStats().CacheBytes; err != nil || held > cache+cache/4 {
				t.Fatalf("the cache holds %d bytes: %v", held, err)
			}
		}
		x.expectAll()
		time.Sleep(2 * keepWritten)
		if used := memory.Stats().Used; slices.Max(used[:]) > 0 {
			t.Errorf("an idle store holds %v", used)
		}
	}, func(o *Options) { o.RemoteCache, o.Memory = cache, memory })
}

func TestAColdRemoteRefHoldsNoMemoryOfItsReader(t *testing.T) {
	withPacks(t, func(t *testing.T, x packing) {
		x.write(500)
		x.restart()
		x.faulty.Set(buckettest.Hang)
		buf := Buffer{NoWait: true, Memory: budget.New(8<<20).Reservation(budget.Outgoing, 1)}
		for range 100 {
			if _, err := x.Read(x.sh, 0, 1<<20, &buf); !errors.Is(err, ErrNotYet) {
				t.Fatal(err)
			}
		}
	})
}
