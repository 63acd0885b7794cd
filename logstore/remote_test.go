package logstore

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/object"
)

func TestDeletedRecordsDoNotComeBackFromAnObject(t *testing.T) {
	t.Parallel()
	x := newTiered(t, 40)
	mustCommit(t, x.Store, Delete(x.sh, Range{From: 0, To: 1}, Range{From: 9, To: 17}))
	x.offload(32)
	x.want = slices.Concat(x.want[1:9], x.want[17:])
	x.expectAll() // now the block is in the cache
	mustCommit(t, x.Store, TrimBefore(x.sh, 3), Delete(x.sh, Range{From: 18, To: 33}))
	x.want = slices.Concat(x.want[2:9], x.want[24:])
	x.expectAll()
	if _, err := x.ReadWithDeleted(x.sh, 20, 1<<20, &Buffer{}); !errors.Is(err, ErrCleaned) {
		t.Errorf("a read of the past gave %v", err)
	}
}

func TestAnUnreadableObjectIsAnErrorAndNoDamage(t *testing.T) {
	t.Parallel()
	for name, spoil := range map[string]func(x *tiered, o, other RemoteObject) error{
		"failing": func(x *tiered, _, _ RemoteObject) error { x.faulty.Set(buckettest.Fail); return nil },
		"garbled": func(x *tiered, _, _ RemoteObject) error { x.faulty.Set(buckettest.Garble); return nil },
		"lost":    func(x *tiered, o, _ RemoteObject) error { return x.faulty.Delete(x.t.Context(), o.Name) },
		"another": func(x *tiered, o, other RemoteObject) error {
			return x.faulty.Put(x.t.Context(), o.Name, x.bytesOf(other))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			x := newTiered(t, 60)
			x.offload(12)
			o, other := x.offload(24), x.offload(36)
			if _, err := x.Read(x.sh, 0, 1, nil); err != nil {
				t.Fatal(err)
			}
			sound := x.bytesOf(o)
			if err := spoil(x, o, other); err != nil {
				t.Fatal(err)
			}
			if c, err := x.Read(x.sh, 0, 1<<20, nil); err != nil || c.Next != 12 {
				t.Errorf("the read before the object ends at %d (%v)", c.Next, err)
			}
			c, err := x.Read(x.sh, 12, 1<<20, nil)
			if failed, is := errors.AsType[*BucketError](err); !is || failed.Object != o.Name || c.Next != 12 || len(c.Batches) > 0 {
				t.Errorf("the read in the object ends at %d: %v", c.Next, err)
			}
			if errors.As(err, new(*CorruptError)) || x.Stats().DamagedFiles+x.Stats().HealedFiles != 0 {
				t.Errorf("it counts as local damage: %v", err)
			}
			if err := x.VerifyObject(t.Context(), o); !errors.As(err, new(*BucketError)) {
				t.Errorf("verifying gave %v", err)
			}
			x.faulty.Set(buckettest.None)
			if err := x.faulty.Put(t.Context(), o.Name, sound); err != nil {
				t.Fatal(err)
			}
			await(t, func() bool { _, err := x.Read(x.sh, 12, 1, nil); return err == nil })
		})
	}
}

func (x *tiered) bytesOf(o RemoteObject) []byte {
	x.t.Helper()
	data := make([]byte, o.Size)
	if _, err := x.faulty.Get(x.t.Context(), o.Name, 0, data); err != nil {
		x.t.Fatal(err)
	}
	return data
}

func TestNothingLocalWaitsForAHangingBucket(t *testing.T) {
	t.Parallel()
	impatient := func(o *Options) { o.remoteWait = time.Millisecond }
	x := newTiered(t, 80, impatient)
	x.offload(40)
	x.faulty.Set(buckettest.Hang)
	var uploading sync.WaitGroup
	s := x.Store
	uploading.Go(func() { s.Offload(t.Context(), x.sh, Offload{Before: 60, MinBytes: 1}) })
	if _, err := x.Read(x.sh, 0, 1, nil); !errors.As(err, new(*BucketError)) {
		t.Errorf("a read that waits gave %v", err)
	}
	await(t, func() bool { return x.faulty.Hanging() == 2 })
	mustCommit(t, x.Store, Put("k", nil))
	if got := values(t, x.Store, x.sh, 40, 1<<20); !slices.Equal(got, x.want[40:]) {
		t.Errorf("%d local records were read", len(got))
	}
	mustClose(t, x.Store)
	x.open()

	buf := Buffer{NoWait: true}
	_, err := x.Read(x.sh, 0, 1, &buf)
	if !errors.Is(err, ErrNotYet) {
		t.Fatalf("a read that does not wait gave %v", err)
	}
	x.faulty.Set(buckettest.None)
	uploading.Wait()
	for range 2 { // the index and the block
		if notYet, is := errors.AsType[*NotYetError](err); is && notYet.Wait(t.Context()) == nil {
			_, err = x.Read(x.sh, 0, 1, &buf)
		}
	}
	if err != nil {
		t.Errorf("after the downloads: %v", err)
	}
}

func TestWorkIsRepeatedAfterEachDownload(t *testing.T) {
	t.Parallel()
	x := newTiered(t, 40, func(o *Options) { o.remoteWait = time.Minute })
	x.offload(40)
	attempts := 0
	err := x.AwaitRemote(t.Context(), func() error {
		attempts++
		_, err := x.Read(x.sh, 0, 1, &Buffer{NoWait: true})
		return err
	})
	if err != nil || attempts != 3 {
		t.Errorf("%d attempts gave %v; want one for the index, one for the block and one that reads", attempts, err)
	}
}

func TestColdReadersShareASmallCacheWithinTheBudget(t *testing.T) {
	t.Parallel()
	memory := budget.New(cacheShare * 300 << 10)
	x := newTiered(t, 800, func(o *Options) { o.Memory, o.remoteWait = memory, time.Minute })
	for end := int64(100); end <= 800; end += 100 {
		x.offload(end)
	}
	var readers sync.WaitGroup
	for from := int64(0); from < 800; from += 100 {
		readers.Go(func() {
			if got, err := readAll(x.Store, x.sh, from, 1<<20); err != nil || int64(len(got)) != 800-from {
				t.Errorf("from offset %d on, %d records were read: %v", from, len(got), err)
			}
			if n := x.RemoteStats().CacheBytes; n > 310<<10 {
				t.Errorf("the cache has %d bytes", n)
			}
		})
	}
	readers.Wait()
	if memory.Stats().Used[budget.ReadAhead] == 0 {
		t.Error("the budget does not count the cache")
	}
	mustClose(t, x.Store)
	if n := memory.Stats().Used[budget.ReadAhead]; n != 0 {
		t.Errorf("the closed store holds %d bytes", n)
	}
}

func TestASequentialReaderDownloadsAheadAndEachBlockOnce(t *testing.T) {
	t.Parallel()
	x := newTiered(t, 3500, func(o *Options) { o.SegmentBytes = 8 << 20 })
	o := x.offload(3500)
	if c, err := x.Read(x.sh, 0, object.BlockSize+object.BlockSize/2, nil); err != nil || c.Next < 1000 {
		t.Fatalf("the first read ends at %d: %v", c.Next, err)
	}
	await(t, func() bool { return x.RemoteStats().DownloadedBytes > 2*object.BlockSize })
	x.expectAll()
	if n := x.RemoteStats().DownloadedBytes; n > o.Size {
		t.Errorf("%d bytes were downloaded of an object of %d", n, o.Size)
	}
}

func TestBlocksThatReadersHaveLeftGiveWayToReadAhead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		x := newTiered(t, 400, func(o *Options) { o.RemoteCache = 300 << 10 })
		for end := int64(40); end <= 400; end += 40 {
			x.offload(end)
		}
		read := func(from int64, max int) {
			if _, err := x.Read(x.sh, from, max, nil); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		for from := int64(0); from < 240; from += 40 {
			read(from, 1)
		}
		x.remote.index(&x.AllObjects()[7], demanded) // read-ahead needs the next object's index first
		time.Sleep(2 * reservationTTL)
		before := x.RemoteStats().DownloadedBytes
		for from := int64(240); from < 280; from += 4 {
			read(from, 1)
		}
		if n := x.RemoteStats().DownloadedBytes - before; n < 80_000 {
			t.Errorf("%d bytes were downloaded, which is less than the block and the next", n)
		}
	})
}

func TestLongManifestsAreListedWhole(t *testing.T) {
	t.Parallel()
	x := newTiered(t, 0)
	const objects = objectsAtOnce + 2
	for end := int64(1); end <= objects; end++ {
		mustCommit(t, x.Store, AppendBatch(x.sh, batchOf(1, "abc")))
		x.offload(end)
	}
	if got := x.AllObjects(); len(got) != objects {
		t.Errorf("%d objects are listed, want %d", len(got), objects)
	}
	if n := x.RemoteValueBytes(x.sh, Range{From: 1, To: objects}); n != 3*(objects-1) {
		t.Errorf("the values have %d bytes", n)
	}
	mustCommit(t, x.Store, Delete(x.sh, Range{From: 0, To: 1}))
	want := ObjectTotals{Live: objects - 1, Dead: 1}
	for _, o := range x.AllObjects()[1:] {
		want.Size += o.Size
		want.LiveBytes += o.Bytes
	}
	if one, all, other := x.CountObjects(x.sh), x.CountAllObjects(), x.CountObjects(x.sh-1); one != want || all != want || other != (ObjectTotals{}) {
		t.Errorf("the shard has %+v, all have %+v, and another has %+v; want %+v", one, all, other, want)
	}
}

func TestReadingOneOfManyShardsDownloadsLittleElse(t *testing.T) {
	t.Parallel()
	x := newTiered(t, 0)
	shards := []Shard{x.sh}
	for i := 1; i < 100; i++ {
		shards = append(shards, newShard(t, x.Store, fmt.Sprint("s", i)))
	}
	for range 8 { // the shards interleave in the segments
		var ops []Op
		for _, sh := range shards {
			ops = append(ops, AppendBatch(sh, batchOf(1, strings.Repeat("x", 500))))
		}
		mustCommit(t, x.Store, ops...)
	}
	size, err := x.Size(t.Context(), shards[50])
	if err != nil {
		t.Fatal(err)
	}
	for _, sh := range shards {
		mustOffload(t, x.Store, sh, 8)
	}
	before := x.faulty.Downloaded()
	got := values(t, x.Store, shards[50], 0, 1<<20)
	if n := x.faulty.Downloaded() - before; len(got) != 8 || n < size || n > size*12/10 {
		t.Errorf("%d records of %d bytes were read with a download of %d", len(got), size, n)
	}
}

func TestTheManifestKnowsTheBytesOfTheValues(t *testing.T) {
	t.Parallel()
	x := newTiered(t, 0)
	for _, size := range []int{10, 10, 300, 300, 7} {
		value := strings.Repeat("x", size)
		mustCommit(t, x.Store, AppendBatch(x.sh, batchOf(1, value, value)))
	}
	x.offload(4)
	x.offload(8)
	mustCommit(t, x.Store, Delete(x.sh, Range{From: 1, To: 2}))
	mustClose(t, x.Store)
	x.open()
	x.faulty.Set(buckettest.Fail)
	for r, want := range map[Range]int64{{From: 0, To: 10}: 1230, {From: 2, To: 5}: 320, {From: 4, To: 8}: 1200, {From: 8, To: 10}: 0} {
		if got := x.RemoteValueBytes(x.sh, r); got != want {
			t.Errorf("the offsets %v have %d bytes, want %d", r, got, want)
		}
	}
}

func TestSizesAndRetentionNeedNoDownload(t *testing.T) {
	t.Parallel()
	x := newTiered(t, 400)
	ctx := t.Context()
	size, err := x.Size(ctx, x.sh)
	if err != nil {
		t.Fatal(err)
	}
	for _, end := range []int64{100, 200, 300} {
		x.offload(end)
	}
	x.faulty.Set(buckettest.Fail)
	local, _ := x.LocalSize(ctx, x.sh)
	if got, err := x.Size(ctx, x.sh); err != nil || got != size || local != size-x.CountObjects(x.sh).LiveBytes || local > size/3 {
		t.Errorf("the size is %d (%v), %d of it local; it was %d", got, err, local, size)
	}
	for keep, want := range map[Retention]int64{
		{Before: 150}:                         100,
		{Before: 350}:                         352,
		{MaxBytes: size * 3 / 8}:              200,
		{MaxBytes: size / 8}:                  352,
		{Below: 150}:                          150,
		{Local: true, Before: 150}:            300,
		{Local: true, MaxBytes: size * 3 / 8}: 300,
	} {
		if got, err := x.FirstKept(ctx, x.sh, keep); err != nil || got != want {
			t.Errorf("%+v keeps from offset %d on (%v), want %d", keep, got, err, want)
		}
	}
	if offset, _, found, err := x.OffsetByTime(ctx, x.sh, 350); err != nil || !found || offset != 352 {
		t.Errorf("the search for a local record gave %d, %v, %v", offset, found, err)
	}
	if x.Locate(x.sh, 0, 1<<20, &Buffer{}) != nil {
		t.Error("remote records have an extent")
	}
	if st := x.RemoteStats(); st != (RemoteStats{}) {
		t.Errorf("the bucket was asked: %+v", st)
	}
	if _, _, _, err := x.OffsetByTime(ctx, x.sh, 50); !errors.As(err, new(*BucketError)) {
		t.Errorf("the search in an unreadable object gave %v", err)
	}
	x.faulty.Set(buckettest.None)
	mustCommit(t, x.Store, Delete(x.sh, Range{From: 152, To: 157}, Range{From: 196, To: 200}))
	for ts, want := range map[int64]int64{130: 132, 150: 157, 195: 200} {
		if offset, _, found, err := x.OffsetByTime(ctx, x.sh, ts); err != nil || !found || offset != want {
			t.Errorf("the search for time %d gave %d, %v, %v; want %d", ts, offset, found, err, want)
		}
	}
}
