package standby

import (
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/bucket/pieces"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/tier"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const testDir, testCluster, testSegment = "data", "id", 64 << 10

func noProgress(int64, int64) {}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// primary is a log with one shard that uploads snapshots.
type primary struct {
	t       *testing.T
	bucket  bucket.Bucket
	store   *logstore.Store
	owner   *tier.Owner
	shard   logstore.Shard
	records map[uint64]int64 // in each snapshot
}

func newPrimary(t *testing.T) *primary {
	t.Parallel()
	p := &primary{t: t, bucket: buckettest.NewMemory(), records: map[uint64]int64{}}
	p.replaceLog(testCluster)
	return p
}

// replaceLog continues with a log that has other bytes under the same names, as a new leader has.
func (p *primary) replaceLog(cluster string) {
	t := p.t
	store, err := logstore.Open(logstore.Options{Dir: testDir, FS: vfs.NewMem(), Bucket: p.bucket, SegmentBytes: testSegment})
	must(t, err)
	t.Cleanup(func() { store.Close() })
	created, err := store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.CreateShard("shard")}})
	must(t, err)
	p.store, p.shard = store, created.Shard(0)
	p.owner = tier.NewOwner(store, tier.OwnerOptions{Cluster: cluster, SnapshotInterval: time.Second, Now: time.Now, Token: rand.Text})
	must(t, p.owner.Adopt(t.Context(), tier.CheckAll))
}

// snapshot appends records of 10 KiB, and takes a snapshot.
func (p *primary) snapshot(records int) *tier.Snapshot {
	t := p.t
	for range records {
		b := record.NewBuilder()
		b.Append(1, nil, []byte(strings.Repeat(rand.Text(), 400)), nil)
		batch, err := b.Build()
		must(t, err)
		_, err = p.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.AppendBatch(p.shard, batch)}})
		must(t, err)
	}
	s, err := p.owner.TakeSnapshot(t.Context(), noProgress)
	must(t, err)
	p.records[s.Number], err = p.store.Live(p.shard)
	must(t, err)
	return s
}

// options give the follower a bucket that refuses writes.
func (p *primary) options(disk vfs.FS) Options {
	readOnly := buckettest.NewFaulty(p.bucket)
	readOnly.Set(buckettest.Fail, buckettest.Put, buckettest.Delete)
	return Options{Bucket: readOnly, Dir: testDir, Progress: noProgress, fs: disk}
}

func (p *primary) open(disk vfs.FS) *Follower {
	p.t.Helper()
	f, err := Open(p.options(disk))
	must(p.t, err)
	return f
}

func (p *primary) updateOnce(disk vfs.FS) error {
	f, err := Open(p.options(disk))
	if err != nil {
		return err
	}
	return errors.Join(f.Update(p.t.Context()), f.Close())
}

// expectPromoted checks that the disk yields exactly one of the snapshots. nil stands for none.
func (p *primary) expectPromoted(disk *vfs.Mem, when string, allowed ...*tier.Snapshot) {
	t, d := p.t, directory{disk, testDir}
	t.Helper()
	s, err := d.release()
	if allowed[0] == nil && (errors.Is(err, errIncomplete) || !d.has(markName)) {
		return
	}
	if err != nil || s == nil || !slices.ContainsFunc(allowed, func(a *tier.Snapshot) bool { return a != nil && a.Number == s.Number }) {
		t.Fatalf("%s: the promotion finds %+v, %v", when, s, err)
	}
	names, err := disk.List(testDir)
	must(t, err)
	names = slices.DeleteFunc(names, func(name string) bool { return !logFileName.MatchString(name) })
	if want := slices.Sorted(maps.Keys(sizesOf(s))); !slices.Equal(names, want) {
		t.Fatalf("%s: the files are %v, want %v", when, names, want)
	}
	for _, f := range s.Files {
		file, err := disk.Open(d.path(f.Name))
		must(t, err)
		for _, piece := range pieces.File(f).Split() {
			data := make([]byte, piece.Length)
			if _, err := file.ReadAt(data, piece.Offset); pieces.Digest(data) != piece.Digest {
				t.Fatalf("%s: %s differs from its snapshot (%v)", when, f.Name, err)
			}
		}
		must(t, file.Close())
	}
}

// expectServed is expectPromoted, and also opens the log.
func (p *primary) expectServed(disk *vfs.Mem, s *tier.Snapshot) {
	p.t.Helper()
	p.expectPromoted(disk, "in the end", s)
	store, err := logstore.Open(logstore.Options{Dir: testDir, FS: disk, SegmentBytes: testSegment})
	must(p.t, err)
	defer store.Close()
	if live, err := store.Live(p.shard); live != p.records[s.Number] {
		p.t.Errorf("the log has %d records (%v), want %d", live, err, p.records[s.Number])
	}
}

func copyOf(disk *vfs.Mem) *vfs.Mem { return disk.Crash(vfs.CrashPlan{Kind: vfs.KeepAll}) }

// eachKindOfUpdate calls try with a disk that has the snapshot old, while the bucket has next.
func (p *primary) eachKindOfUpdate(try func(kind string, disk *vfs.Mem, old, next *tier.Snapshot)) {
	disk := vfs.NewMem()
	var old *tier.Snapshot
	for _, update := range []struct {
		kind    string
		records int
		prepare func()
	}{
		{"first download", 2, func() {}},
		{"growing segment", 1, func() {}},
		{"new segment and checkpoint", 5, func() { must(p.t, p.store.Checkpoint()) }},
		{"new leader", 9, func() { p.replaceLog(testCluster) }},
	} {
		update.prepare()
		next := p.snapshot(update.records)
		try(update.kind, disk, old, next)
		disk, old = copyOf(disk), next
		must(p.t, p.updateOnce(disk))
		p.expectServed(disk.Crash(vfs.CrashPlan{Kind: vfs.DropUnsynced}), next)
	}
}

// failing returns a disk on which the changes with numbers from first to last fail.
func failing(disk vfs.FS, first, last int) (_ vfs.FS, hasFailed func() bool) {
	changes := 0
	return vfs.NewFault(disk, func(op vfs.Op) error {
		switch op.Kind {
		case vfs.OpCreate, vfs.OpWrite, vfs.OpTruncate, vfs.OpSync, vfs.OpSyncDir, vfs.OpRename, vfs.OpRemove:
			if changes++; first <= changes && changes <= last {
				return vfs.ErrNoSpace
			}
		}
		return nil
	}), func() bool { return changes >= first }
}

func TestAStandbyThatIsKilledAtAnyStepHasOneCompleteSnapshot(t *testing.T) {
	p, r := newPrimary(t), seed.Rand(t)
	p.eachKindOfUpdate(func(kind string, before *vfs.Mem, old, next *tier.Snapshot) {
		for step := 1; ; step++ {
			disk := copyOf(before)
			dying, hasDied := failing(disk, step, 1<<30)
			if err := p.updateOnce(dying); !hasDied() {
				must(t, err)
				return
			}
			for _, crash := range []vfs.CrashKind{vfs.KeepAll, vfs.DropUnsynced, vfs.KeepPrefix, vfs.Reorder} {
				when, left := fmt.Sprintf("%s, step %d, %v", kind, step, crash), disk.Crash(vfs.CrashPlan{Kind: crash, Rand: r})
				p.expectPromoted(copyOf(left), when, old, next)
				resumed := copyOf(left)
				must(t, p.updateOnce(resumed))
				p.expectPromoted(resumed.Crash(vfs.CrashPlan{Kind: vfs.DropUnsynced}), when+", resumed", next)
			}
		}
	})
}

func TestAStandbyContinuesAfterAnyFailedWrite(t *testing.T) {
	p := newPrimary(t)
	p.eachKindOfUpdate(func(kind string, before *vfs.Mem, _, next *tier.Snapshot) {
		for step := 1; ; step++ {
			disk := copyOf(before)
			full, hasFailed := failing(disk, step, step)
			f, err := Open(p.options(full))
			if err != nil {
				f = p.open(disk)
			}
			if err := f.Update(t.Context()); !hasFailed() {
				must(t, err)
				return
			}
			must(t, errors.Join(f.Update(t.Context()), f.Close()))
			p.expectPromoted(disk, fmt.Sprintf("%s, step %d", kind, step), next)
		}
	})
}

func lastPieceOf(s *tier.Snapshot) string {
	all := s.Files[len(s.Files)-1].Pieces
	return pieces.Folder(s.Cluster) + all[len(all)-1]
}

func TestALostPieceIsReportedAndTheLastCompleteSnapshotStays(t *testing.T) {
	for _, want := range []error{bucket.ErrNotFound, pieces.ErrCorrupt} {
		t.Run(want.Error(), func(t *testing.T) {
			p, disk := newPrimary(t), vfs.NewMem()
			p.snapshot(1)
			must(t, p.updateOnce(disk))
			complete, lost := p.snapshot(1), lastPieceOf(p.snapshot(8))
			must(t, p.bucket.Delete(t.Context(), lost))
			if want == pieces.ErrCorrupt {
				must(t, p.bucket.Put(t.Context(), lost, make([]byte, testSegment)))
			}
			if err := p.updateOnce(disk); !errors.Is(err, want) || !strings.Contains(err.Error(), lost) {
				t.Fatalf("the update ends with %v", err)
			}
			p.expectServed(copyOf(disk), complete)
			disk = copyOf(disk)
			next := p.snapshot(1)
			must(t, p.updateOnce(disk))
			p.expectServed(disk, next)
		})
	}
}

func TestAStandbyDownloadsEachByteOnceAcrossFailuresAndRestarts(t *testing.T) {
	p, disk := newPrimary(t), vfs.NewMem()
	must(t, p.bucket.Delete(t.Context(), lastPieceOf(p.snapshot(14))))
	failed := p.open(disk)
	if err := errors.Join(failed.Update(t.Context()), failed.Close()); !errors.Is(err, bucket.ErrNotFound) {
		t.Fatalf("the update ends with %v", err)
	}
	f := p.open(disk)
	for range 5 {
		p.snapshot(1)
		must(t, f.Update(t.Context()))
	}
	if got, size := failed.downloaded.Load()+f.downloaded.Load(), f.Current().Bytes(); got > size+size/10 {
		t.Errorf("%d bytes were downloaded for a log of %d", got, size)
	}
}

func TestARestartReplacesDamagedFiles(t *testing.T) {
	p, disk := newPrimary(t), vfs.NewMem()
	s, d := p.snapshot(8), directory{disk, testDir}
	must(t, errors.Join(p.updateOnce(disk), d.remove(s.Files[0].Name)))
	file, err := d.openOrCreate(s.Files[1].Name)
	must(t, err)
	_, err = file.WriteAt([]byte("damage"), 5000)
	must(t, errors.Join(err, file.Close()))
	if _, err := d.release(); err == nil {
		t.Fatal("a standby without its checkpoint is promoted")
	}
	must(t, p.updateOnce(disk))
	p.expectServed(disk, s)
}

func TestAStandbyKeepsItsClusterAndNeverGoesBack(t *testing.T) {
	p, disk := newPrimary(t), vfs.NewMem()
	p.snapshot(1)
	newest := p.snapshot(1)
	must(t, p.updateOnce(disk))
	p.replaceLog("other")
	for range 4 {
		p.snapshot(1)
	}
	must(t, p.updateOnce(disk))
	if err := p.updateOnce(vfs.NewMem()); !errors.Is(err, ErrAmbiguous) {
		t.Errorf("a new standby of two brokers gets %v", err)
	}
	o := p.options(disk)
	o.Cluster = "other"
	if _, err := Open(o); err == nil {
		t.Error("the directory is accepted for another cluster")
	}
	must(t, p.bucket.Delete(t.Context(), fmt.Sprintf("%s/snapshots/%012d", testCluster, newest.Number)))
	if err := p.updateOnce(disk); err == nil {
		t.Error("a bucket that is behind the standby is not reported")
	}
	p.expectPromoted(disk, "in the end", newest)
}

// An older release knows nothing of standbys, and would serve the directory without promoting it.
func TestALogThatWasOpenedIsNeitherUpdatedNorCutBack(t *testing.T) {
	p, disk := newPrimary(t), vfs.NewMem()
	p.snapshot(1)
	must(t, p.updateOnce(disk))
	store, err := logstore.Open(logstore.Options{Dir: testDir, FS: disk, SegmentBytes: testSegment})
	must(t, err)
	must(t, store.Close())
	if err := p.updateOnce(disk); err == nil {
		t.Error("the log is updated")
	}
	if s, err := (directory{disk, testDir}).release(); s != nil || err != nil {
		t.Errorf("the promotion goes back to %+v, %v", s, err)
	}
}

func TestAListCannotNameOtherFiles(t *testing.T) {
	p := newPrimary(t)
	s := p.snapshot(1)
	for _, name := range []string{"../" + s.Files[1].Name, "lock", currentList, s.Files[0].Name} {
		s.Files[1].Name = name
		if err := p.open(vfs.NewMem()).apply(t.Context(), s); err == nil {
			t.Errorf("the name %q is accepted", name)
		}
	}
}

// Release 0.7.0 wrote the bucket in testdata. All releases before it wrote the same lists.
func TestASnapshotOfAnEarlierReleaseIsRestoredAndFollowed(t *testing.T) {
	t.Parallel()
	old, followed, restored := bucket.NewDir("testdata/bucket-0.7.0"), t.TempDir(), t.TempDir()
	f, err := Open(Options{Bucket: old, Dir: followed, Progress: noProgress})
	must(t, err)
	must(t, errors.Join(f.Update(t.Context()), f.Close()))
	s, err := Promote(t.Context(), logstore.Options{Dir: followed, SegmentBytes: testSegment})
	must(t, err)
	must(t, tier.Restore(t.Context(), old, s, restored, noProgress))
	for _, dir := range []string{followed, restored} {
		store, err := logstore.Open(logstore.Options{Dir: dir, SegmentBytes: testSegment})
		must(t, err)
		defer store.Close()
		orders, err := topic.Open(topic.Options{Store: store, Now: time.Now}).Find("/", "orders")
		must(t, err)
		if live, err := store.Live(orders.Shards[0]); live != 3 || tier.AwaitsAdoption(store) != (dir == followed) {
			t.Errorf("the queue has %d messages (%v), and the log awaits adoption: %v", live, err, tier.AwaitsAdoption(store))
		}
	}
}
