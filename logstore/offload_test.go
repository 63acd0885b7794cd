package logstore

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// tiered is a store with a bucket, and a shard with records of a kilobyte in batches of four. The
// timestamp of a batch is its base offset.
type tiered struct {
	*Store
	t      *testing.T
	disk   *vfs.Mem
	faulty *buckettest.Faulty
	sh     Shard
	want   []string // what values returns for the shard
}

func newTiered(t *testing.T, records int, change ...func(*Options)) *tiered {
	t.Helper()
	x := &tiered{t: t, disk: vfs.NewMem(), faulty: buckettest.NewFaulty(buckettest.NewMemory())}
	x.open(change...)
	t.Cleanup(func() { x.Close() })
	x.sh = newShard(t, x.Store, "a")
	fill(t, x.Store, x.sh, records, 4)
	x.want = values(t, x.Store, x.sh, 0, 1<<20)
	return x
}

func (x *tiered) withBucket(o *Options) { o.Bucket, o.CleanRate = x.faulty, -1 }

func (x *tiered) open(change ...func(*Options)) {
	x.t.Helper()
	x.Store = openMem(x.t, x.disk, append(change, x.withBucket)...)
}

func onlyOwnCheckpoints(o *Options) { o.manualCheckpoints = true }

func mustOffload(t *testing.T, s *Store, sh Shard, before int64) RemoteObject {
	t.Helper()
	o, ok, err := s.Offload(t.Context(), sh, Offload{Prefix: "objects/", Before: before, MinBytes: 1})
	if err != nil || !ok {
		t.Fatalf("offloading shard %d before offset %d: %v, %v", sh, before, ok, err)
	}
	return o
}

func (x *tiered) offload(before int64) RemoteObject {
	x.t.Helper()
	return mustOffload(x.t, x.Store, x.sh, before)
}

func (x *tiered) expectAll() {
	x.t.Helper()
	first := mustFirst(x.t, x.Store, x.sh)
	for _, max := range []int{1, 10 << 10, 4 << 20} {
		if got := values(x.t, x.Store, x.sh, first, max); !slices.Equal(got, x.want) {
			x.t.Fatalf("reading %d bytes at a time gave %d records, not the %d expected", max, len(got), len(x.want))
		}
	}
}

func sealedBytes(s *Store) (bytes int64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, g := range s.segs.sealed {
		bytes += g.size
	}
	return bytes
}

// checkpointAndClean takes checkpoints, and lets the cleaner do what they allow.
func (x *tiered) checkpointAndClean(checkpoints int) {
	x.t.Helper()
	for range checkpoints {
		if err := x.Checkpoint(); err != nil {
			x.t.Fatal(err)
		}
	}
	awaitCleaning(x.t, x.Store)
}

func (x *tiered) checkpointVersions() (versions []byte) {
	for _, name := range withSuffix(x.t, x.disk, ".ckpt") {
		versions = append(versions, files(x.t, x.disk)[name][8])
	}
	return versions
}

func TestDiskSpaceComesBackAfterAnUpload(t *testing.T) {
	t.Parallel()
	x := newTiered(t, 1500, scrubbing)
	x.offload(1000)
	x.offload(1500)
	await(t, func() bool { return diskUse(t, x.disk, "d") < 4*minSegmentBytes+x.reserveBytes() })
	x.expectAll()
	awaitScrub(t, x.Store)
	if n := x.Stats().HealedFiles; n != 0 {
		t.Errorf("the scrub has taken remote records for damage %d times", n)
	}
	// After a start all segments are sealed, so none is left. The next start must not miss them.
	for range 2 {
		mustClose(t, x.Store)
		x.open()
		await(t, func() bool { return sealedBytes(x.Store) == 0 })
		x.expectAll()
	}
}

func TestAnUploadMakesRoomOnAFullDisk(t *testing.T) {
	t.Parallel()
	x := newTiered(t, 0)
	x.disk.SetCapacity(16 * minSegmentBytes)
	value := strings.Repeat("x", 4000)
	appendOne := func() error {
		_, err := x.Commit(t.Context(), Txn{Do: []Op{AppendBatch(x.sh, batchOf(1, value))}})
		if err == nil {
			x.want = append(x.want, fmt.Sprint(len(x.want), "=", value))
		} else if !errors.As(err, new(*DiskFullError)) {
			t.Fatal(err)
		}
		return err
	}
	for range 3 {
		for appendOne() == nil {
		}
		await(t, func() bool {
			_, ok, err := x.Offload(t.Context(), x.sh, Offload{Before: math.MaxInt64, MinBytes: 1})
			return err == nil && !ok
		})
		await(t, func() bool { return sealedBytes(x.Store) < 4*minSegmentBytes && appendOne() == nil })
	}
	x.expectAll()
}

func TestLocalRecordsStayUntilBothCheckpointsHaveTheirObject(t *testing.T) {
	t.Parallel()
	x := newTiered(t, 600, onlyOwnCheckpoints)
	x.checkpointAndClean(2)
	if got := x.checkpointVersions(); !slices.Equal(got, []byte{1, 1}) {
		t.Fatalf("without objects the checkpoints have the versions %v", got)
	}
	o := x.offload(600)
	for checkpoints := range 2 {
		x.checkpointAndClean(checkpoints)
		if n := x.Stats().ReclaimedBytes; n != 0 {
			t.Fatalf("%d bytes were cleaned while the checkpoints have the versions %v", n, x.checkpointVersions())
		}
	}
	x.checkpointAndClean(1)
	if got := x.checkpointVersions(); !slices.Equal(got, []byte{2, 2}) || x.Stats().ReclaimedBytes < 400<<10 {
		t.Fatalf("the checkpoints have the versions %v, and %d bytes were cleaned", got, x.Stats().ReclaimedBytes)
	}
	mustCommit(t, x.Store, TrimBefore(x.sh, 600))
	if err := x.ForgetObjects(t.Context(), []RemoteObject{o}, Txn{}); err != nil {
		t.Fatal(err)
	}
	x.checkpointAndClean(2)
	if got := x.checkpointVersions(); !slices.Equal(got, []byte{1, 1}) {
		t.Errorf("with an empty manifest the checkpoints have the versions %v", got)
	}
}

func TestDeletingRemoteRecordsDoesNotFreeTheirLocalNeighbours(t *testing.T) {
	t.Parallel()
	x := newTiered(t, 0, onlyOwnCheckpoints)
	other := newShard(t, x.Store, "b")
	for range 10 { // The other shard has over half of the offsets, so the upload causes no rewrite.
		mustCommit(t, x.Store, AppendBatch(x.sh, batchOf(1, make([]string, 20)...)))
		fill(t, x.Store, other, 28, 4)
	}
	x.offload(200)
	x.checkpointAndClean(2)
	// Fewer offsets stay than the first shard had. If those left the books twice, none would seem
	// live.
	var want []string
	var gone []Range
	for offset, value := range values(t, x.Store, other, 0, 1<<20) {
		if offset%4 == 0 {
			want, gone = append(want, value), append(gone, Range{From: int64(offset) + 1, To: int64(offset) + 4})
		}
	}
	mustCommit(t, x.Store, TrimBefore(x.sh, 200), Delete(other, gone...))
	x.checkpointAndClean(2)
	x.mu.Lock()
	st, sealed := x.st.snapshot(), x.segs.sealed
	x.mu.Unlock()
	for _, g := range sealed {
		x.mu.RLock()
		appliedLocalStarts, counted := g.live, g.counted
		x.mu.RUnlock()
		if live, err := countLive(x.files, g, st, nil); err != nil || counted && live != appliedLocalStarts {
			t.Errorf("%s has %d live offsets (%v), the books say %d", g.name, live, err, appliedLocalStarts)
		}
	}
	if got := values(t, x.Store, other, 0, 1<<20); !slices.Equal(got, want) {
		t.Errorf("the other shard has %d records, want %d", len(got), len(want))
	}
}

func TestAnUploadThatCannotBeReadBackRaisesNoFloor(t *testing.T) {
	t.Parallel()
	x := newTiered(t, 40)
	for _, fault := range []buckettest.Fault{buckettest.Fail, buckettest.FailAfter, buckettest.Throttle, buckettest.Garble, buckettest.Lose} {
		x.faulty.Set(fault, buckettest.Put)
		_, ok, err := x.Offload(t.Context(), x.sh, Offload{Before: 40, MinBytes: 1})
		if ok || !errors.As(err, new(*BucketError)) || x.Count(ManifestPrefix) != 0 {
			t.Errorf("fault %v: %v, %v, with %d keys", fault, ok, err, x.Count(ManifestPrefix))
		}
	}
}

// meddling is a bucket that lets something happen during the next upload.
type meddling struct {
	bucket.Bucket
	during func()
}

func (m *meddling) Put(ctx context.Context, name string, data []byte) error {
	if during := m.during; during != nil {
		m.during = nil
		during()
	}
	return m.Bucket.Put(ctx, name, data)
}

func TestAnObjectEntersTheManifestOnlyIfNothingHasChanged(t *testing.T) {
	t.Parallel()
	b := &meddling{Bucket: buckettest.NewMemory()}
	s := openMem(t, vfs.NewMem(), func(o *Options) { o.Bucket = b })
	defer mustClose(t, s)
	sh := newShard(t, s, "a")
	fill(t, s, sh, 40, 4)
	offload := func(during func()) error {
		b.during = during
		_, _, err := s.Offload(t.Context(), sh, Offload{Before: 40, MinBytes: 1, If: []Condition{KeyAbsent("round")}})
		return err
	}
	ofAnotherNode := func() {
		clear(s.offloads.last)
		mustOffload(t, s, sh, 8)
	}
	if err := offload(ofAnotherNode); !errors.Is(err, ErrConflict) {
		t.Errorf("after another upload: %v", err)
	}
	if err := offload(func() { mustCommit(t, s, Put("round", nil)) }); !errors.Is(err, ErrConflict) {
		t.Errorf("in another round: %v", err)
	}
	if err := offload(func() { mustCommit(t, s, Remove("round"), DropShard(sh)) }); !errors.As(err, new(*UnknownShardError)) {
		t.Errorf("after the shard was dropped: %v", err)
	}
	if got := s.AllObjects(); len(got) != 1 || got[0].Range != (Range{From: 0, To: 8}) || !got[0].Dead {
		t.Errorf("the manifest is %+v, want the dropped shard's first object", got)
	}
}

func TestOffloadKeepsToItsBounds(t *testing.T) {
	t.Parallel()
	x := newTiered(t, 100)
	for _, c := range []struct {
		how  Offload
		want Range
	}{
		{Offload{Before: 100}, Range{}},
		{Offload{Before: 3, MinBytes: 1}, Range{}},
		{Offload{Before: 10, MinBytes: 1}, Range{From: 0, To: 8}},
		{Offload{Before: 100, MinBytes: 10 << 10, MaxBytes: 10 << 10}, Range{From: 8, To: 16}},
		{Offload{Before: 100, MinBytes: 1, MaxBytes: 1}, Range{From: 16, To: 20}},
		{Offload{Before: math.MaxInt64, MinBytes: 1}, Range{From: 20, To: 100}},
		{Offload{Before: math.MaxInt64, MinBytes: 1}, Range{}},
	} {
		if o, ok, err := x.Offload(t.Context(), x.sh, c.how); err != nil || o.Range != c.want || ok != (c.want.To > 0) {
			t.Errorf("%+v gave %v, %v, %v; want %v", c.how, o.Range, ok, err, c.want)
		}
	}
	x.expectAll()
}

func TestOnlyDeadObjectsAreForgotten(t *testing.T) {
	t.Parallel()
	x := newTiered(t, 40)
	first, second := x.offload(20), x.offload(40)
	mustCommit(t, x.Store, TrimBefore(x.sh, 39))
	first.Dead, second.Dead = true, true
	if err := x.ForgetObjects(t.Context(), []RemoteObject{first, second}, Txn{}); !errors.As(err, new(*InvalidError)) {
		t.Fatalf("forgetting an object with a live record: %v", err)
	}
	if err := x.ForgetObjects(t.Context(), []RemoteObject{first}, Txn{Do: []Op{Put("date", nil)}}); err != nil {
		t.Fatal(err)
	}
	if got := x.AllObjects(); len(got) != 1 || got[0].Dead || x.Floor(x.sh) != 40 || x.Count("date") != 1 {
		t.Fatalf("the manifest is %+v with floor %d", got, x.Floor(x.sh))
	}
	x.want = x.want[39:]
	x.expectAll()
	x.checkpointAndClean(2)
	mustCommit(t, x.Store, DropShard(x.sh))
	if err := x.ForgetObjects(t.Context(), x.AllObjects(), Txn{}); err != nil || x.Count(ManifestPrefix) != 0 {
		t.Errorf("%d keys are left (%v)", x.Count(ManifestPrefix), err)
	}
}

func TestALogWithRemoteRecordsNeedsItsBucket(t *testing.T) {
	t.Parallel()
	x := newTiered(t, 600, onlyOwnCheckpoints)
	x.offload(400)
	mustClose(t, x.Store)
	if _, err := Open(Options{Dir: "d", FS: x.disk}); !errors.As(err, new(*NoBucketError)) {
		t.Fatalf("opening without the bucket: %v", err)
	}
	x.Store = openMem(t, x.disk, func(o *Options) { o.Offline = true })
	x.checkpointAndClean(2)
	if _, err := x.Read(x.sh, 0, 1, nil); !errors.As(err, new(*BucketError)) || x.Stats().ReclaimedBytes != 0 {
		t.Errorf("without the bucket a read gave %v, and %d bytes were cleaned", err, x.Stats().ReclaimedBytes)
	}
}

func TestChecksRepairsAndCopiesKnowRemoteRecords(t *testing.T) {
	t.Parallel()
	x := newTiered(t, 800)
	x.offload(700)
	await(t, func() bool { return sealedBytes(x.Store) < 200<<10 })
	x.faulty.Set(buckettest.Fail) // none of it needs the bucket
	c := beginCopy(t, x.Store, vfs.NewMem(), "copy", rand.New(rand.NewPCG(1, 1)))
	for c.step(t) {
	}
	if err := c.to.Verify(t.Context()); err != nil {
		t.Fatalf("verifying the copy: %v", err)
	}
	copied := c.end(t, x.withBucket)
	defer mustClose(t, copied)
	if n := sealedBytes(copied); n > 400<<10 {
		t.Errorf("the copy has %d bytes, although only an eighth of 800 KiB is local", n)
	}
	mustClose(t, x.Store)
	if r := mustCheck(t, x.disk); !r.OK() || r.LiveRecords != 800 {
		t.Fatalf("the check found %v and %d live records", r.Problems, r.LiveRecords)
	}
	repaired := openMem(t, x.disk, func(o *Options) { o.Repair, o.Offline = true, true })
	mustClose(t, repaired)
	if len(repaired.Recovery.Lost)+len(repaired.Recovery.Damage) > 0 {
		t.Fatalf("the repair has dropped something: %+v", repaired.Recovery)
	}
	x.faulty.Set(buckettest.None)
	x.open()
	x.expectAll()
	if got := values(t, copied, x.sh, 0, 1<<20); !slices.Equal(got, x.want) {
		t.Errorf("the copy has %d records, want %d", len(got), len(x.want))
	}
}

// repairWithout kills the store, damages the entries that hold the texts, and repairs the log.
func (x *tiered) repairWithout(texts ...string) {
	x.t.Helper()
	mustCommit(x.t, x.Store, Put("later", nil))
	x.disk = x.disk.Crash(vfs.CrashPlan{Kind: vfs.KeepAll})
	x.Close() // of a dead disk
	for _, text := range texts {
		flipText(x.t, x.disk, text)
	}
	x.open(onlyOwnCheckpoints, func(o *Options) { o.Repair = true })
}

func TestRecordsStayLocalIfARepairLosesTheirObject(t *testing.T) {
	t.Parallel()
	x := newTiered(t, 600, onlyOwnCheckpoints)
	lost := x.offload(300)
	x.offload(600)
	x.repairWithout(lost.Name)
	x.checkpointAndClean(2)
	if len(x.AllObjects()) != 1 || len(x.Recovery.Lost) != 0 {
		t.Fatalf("the manifest is %+v after %+v", x.AllObjects(), x.Recovery)
	}
	x.expectAll()
}

func TestARepairKeepsTheOffsetsOfAnObject(t *testing.T) {
	t.Parallel()
	x := newTiered(t, 20, onlyOwnCheckpoints)
	x.offload(20)
	x.repairWithout("19 xxx")
	mustCommit(t, x.Store, AppendBatch(x.sh, batchOf(1, "new")))
	x.want = append(x.want, "20=new")
	x.expectAll()
}

func TestReplicasAgreeOnRemoteRecords(t *testing.T) {
	t.Parallel()
	b := buckettest.NewMemory()
	w := newProxyQueues(t, func(o *Options) { o.Bucket = b })
	want := values(t, w.stores[0], w.shards[0], 0, 1<<20)
	mustOffload(t, w.stores[0], w.shards[0], 300)
	w.settle()
	mustOffload(t, w.stores[1], w.shards[0], 600)
	w.settle()
	_, first := w.stores[0].Hash()
	if _, second := w.stores[1].Hash(); first != second {
		t.Errorf("the hashes are %x and %x", first, second)
	}
	for _, s := range w.stores {
		await(t, func() bool { return s.Stats().ReclaimedBytes > 50<<10 })
		if got := values(t, s, w.shards[0], 0, 1<<20); !slices.Equal(got, want) {
			t.Errorf("a store has %d records, want %d", len(got), len(want))
		}
	}
	w.expectEqualAndSound() // the second shard still needs the shared batches
}

func TestHealingDropsADamagedBatchThatIsInAnObject(t *testing.T) {
	t.Parallel()
	b := buckettest.NewMemory()
	w := newProxyQueues(t, onlyOwnCheckpoints, func(o *Options) { o.Bucket = b })
	mustOffload(t, w.stores[0], w.shards[0], 10)
	w.settle()
	for _, text := range []string{"first 0001", "first 0003", "first 0010"} { // remote, shared, local
		flipText(t, w.disks[0], text)
	}
	w.expectEqualAndSound()
}
