package tier

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/bucket/pieces"
	"github.com/polylog-broker/polylog/logstore/record"
)

const testKeep = 24 * time.Hour

// site is a bucket and a clock, which the copies of a log share.
type site struct {
	t      *testing.T
	bucket *buckettest.Faulty
	millis atomic.Int64
}

// logCopy is one copy of a log with one shard.
type logCopy struct {
	*site
	*Owner
	sh logstore.Shard
}

func newSite(t *testing.T) *site {
	t.Parallel()
	s := &site{t: t, bucket: buckettest.NewFaulty(buckettest.NewMemory())}
	s.millis.Store(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli())
	return s
}

func (s *site) pass(d time.Duration) { s.millis.Add(d.Milliseconds()) }

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) contents(prefix string) map[string]int64 {
	return buckettest.Sizes(s.t, s.bucket, "id/"+prefix)
}

func (s *site) has(name string) bool {
	_, has := s.contents("")[name]
	return has
}

func (s *site) open(dir, home string, b bucket.Bucket) *logCopy {
	s.t.Helper()
	store, err := logstore.Open(logstore.Options{Dir: dir, Bucket: b, Sync: logstore.SyncOS, SegmentBytes: 64 << 10})
	s.must(err)
	s.t.Cleanup(func() { store.Close() })
	if _, has := store.Get("shard"); !has {
		_, err = store.Commit(s.t.Context(), logstore.Txn{Do: []logstore.Op{logstore.CreateShard("shard")}})
		s.must(err)
	}
	value, _ := store.Get("shard")
	sh, err := logstore.ParseShardValue(value)
	s.must(err)
	now := func() time.Time { return time.UnixMilli(s.millis.Load()) }
	return &logCopy{s, NewOwner(store, OwnerOptions{Cluster: "id", Home: home, Keep: testKeep, Now: now, Token: rand.Text}), sh}
}

func (s *site) newLog() *logCopy { return s.open(s.t.TempDir(), "a", s.bucket) }

// copyTo opens a copy of the log as it is now, without the owner's knowledge.
func (c *logCopy) copyTo(home string, b bucket.Bucket) *logCopy {
	c.t.Helper()
	snapshot, err := c.store.Snapshot(c.t.Context())
	c.must(err)
	defer snapshot.Close()
	var archive bytes.Buffer
	c.must(snapshot.WriteArchive(&archive))
	dir := c.t.TempDir()
	c.must(logstore.RestoreArchive(nil, dir, &archive))
	return c.open(dir, home, b)
}

func (c *logCopy) commit(ops ...logstore.Op) {
	c.t.Helper()
	_, err := c.store.Commit(c.t.Context(), logstore.Txn{Do: ops})
	c.must(err)
}

func (c *logCopy) write(records int) {
	c.t.Helper()
	for range records {
		b := record.NewBuilder()
		b.Append(1, nil, []byte(strings.Repeat(rand.Text(), 400)), nil)
		batch, err := b.Build()
		c.must(err)
		c.commit(logstore.AppendBatch(c.sh, batch))
	}
}

func (c *logCopy) offloadIn(r Round) (logstore.RemoteObject, error) {
	c.write(2)
	how := logstore.Offload{Prefix: r.Prefix(), Before: 1 << 60, MinBytes: 1, If: []logstore.Condition{r.Condition()}}
	o, _, err := c.store.Offload(c.t.Context(), c.sh, how)
	return o, err
}

// upload writes records, and moves them to a new object.
func (c *logCopy) upload() logstore.RemoteObject {
	c.t.Helper()
	r, err := c.Confirm(c.t.Context())
	c.must(err)
	o, err := c.offloadIn(r)
	c.must(err)
	return o
}

func (c *logCopy) kill(o logstore.RemoteObject) { c.commit(logstore.Delete(c.sh, o.Range)) }

func (c *logCopy) sweepAfter(d time.Duration) {
	c.t.Helper()
	c.pass(d)
	_, err := c.Sweep(c.t.Context())
	c.must(err)
}

func (c *logCopy) expectOwns(want bool) {
	c.t.Helper()
	_, err := c.Confirm(c.t.Context())
	if want && err != nil || !want && !errors.Is(err, ErrNotOwner) || c.Status().NotOwner == want {
		c.t.Fatalf("Confirm returns %v with the status %+v; should the log own the bucket: %v", err, c.Status(), want)
	}
}

func TestDeadObjectsGoAfterKeep(t *testing.T) {
	s := newSite(t)
	c := s.newLog()
	dead, partly, live := c.upload(), c.upload(), c.upload()
	c.kill(dead)
	c.commit(logstore.Delete(c.sh, logstore.Range{From: partly.From, To: partly.From + 1}))
	c.sweepAfter(0)
	c.sweepAfter(testKeep - time.Second)
	if !s.has(dead.Name) || c.Status().DeadObjects != 1 || len(c.store.AllObjects()) != 2 {
		t.Fatalf("before tier.keep has passed: %v, %+v", s.contents(""), c.Status())
	}
	c.sweepAfter(time.Second)
	if s.has(dead.Name) || !s.has(partly.Name) || !s.has(live.Name) || c.Status().DeadObjects != 0 {
		t.Fatalf("after tier.keep: %v, %+v", s.contents(""), c.Status())
	}
	c.commit(logstore.DropShard(c.sh))
	c.sweepAfter(0)
	c.sweepAfter(testKeep)
	if left := s.contents("objects/"); len(left) > 0 || c.store.Count(logstore.ManifestPrefix) > 0 {
		t.Errorf("a dropped shard leaves %v", left)
	}
}

func TestSweepEndsUploadsBeforeItTakesThemForGarbage(t *testing.T) {
	s := newSite(t)
	c := s.newLog()
	c.sweepAfter(0)
	r, err := c.Confirm(t.Context())
	s.must(err)
	for _, name := range []string{r.Prefix() + "under-way", "id/objects/notes.txt", "other/objects/1-1-0-A"} {
		s.must(s.bucket.Put(t.Context(), name, []byte("x")))
	}
	c.sweepAfter(time.Minute)
	s.must(c.OutdateCopies(t.Context()))
	if _, err := c.offloadIn(r); err != nil || c.Status().DeadObjects != 0 {
		t.Fatalf("within the round: %v, %+v", err, c.Status())
	}
	c.sweepAfter(sweepInterval)
	if _, err := c.offloadIn(r); !errors.Is(err, logstore.ErrConflict) {
		t.Fatalf("an upload of an earlier round ends with %v", err)
	}
	c.sweepAfter(0)
	c.sweepAfter(testKeep)
	left := buckettest.Sizes(t, s.bucket, "")
	if len(left) != 4 || left["id/objects/notes.txt"] != 1 || left["other/objects/1-1-0-A"] != 1 || !s.has(c.store.AllObjects()[0].Name) {
		t.Errorf("the bucket has %v", left)
	}
}

func TestCopiesOnlyRead(t *testing.T) {
	s := newSite(t)
	c := s.newLog()
	beforeAnyRound := c.copyTo("a", s.bucket)
	o := c.upload()
	c.sweepAfter(0)
	backup := c.copyTo("a", s.bucket)
	s.bucket.Set(buckettest.Fail)
	if err := c.OutdateCopies(t.Context()); err == nil {
		t.Fatal("a round was written to a bucket that fails")
	}
	s.bucket.Set(buckettest.None)
	c.expectOwns(true)
	moved := c.copyTo("b", s.bucket)
	before := s.contents("")
	puts := s.bucket.Calls(buckettest.Put)
	for _, other := range []*logCopy{beforeAnyRound, backup, moved} {
		other.expectOwns(false)
		s.must(other.Probe(t.Context()))
		s.must(other.store.VerifyObject(t.Context(), o))
		other.commit(logstore.DropShard(other.sh))
		other.sweepAfter(0)
		other.sweepAfter(2 * testKeep)
		if _, err := other.TakeSnapshot(t.Context(), noProgress); !errors.Is(err, ErrNotOwner) {
			t.Errorf("a copy's snapshot ends with %v", err)
		}
	}
	if !maps.Equal(before, s.contents("")) || s.bucket.Calls(buckettest.Put) != puts || s.bucket.Calls(buckettest.Delete) > 0 {
		t.Errorf("the copies have changed the bucket from %v to %v", before, s.contents(""))
	}
	c.expectOwns(true)
}

func TestAdoptionLeavesTheFormerOwnerTimeToReturn(t *testing.T) {
	s := newSite(t)
	c := s.newLog()
	both := c.upload()
	c.sweepAfter(0)
	other := c.copyTo("b", s.bucket)
	onlyFirst := c.upload()

	// The other copy gives up an object while it is the owner, and the first one takes over again.
	s.must(other.Adopt(t.Context(), ReplaceOwner))
	c.expectOwns(false)
	other.kill(both)
	other.sweepAfter(0)
	s.must(c.Adopt(t.Context(), ReplaceOwner))
	other.expectOwns(false)
	other.sweepAfter(2 * testKeep)

	s.must(other.Adopt(t.Context(), CheckAll))
	other.sweepAfter(testKeep - time.Second)
	if !s.has(both.Name) || !s.has(onlyFirst.Name) {
		t.Fatalf("before tier.keep has passed since the adoption, the bucket has only %v", s.contents(""))
	}
	other.sweepAfter(time.Second)
	if left := s.contents("objects/"); len(left) > 0 {
		t.Fatalf("the new owner leaves %v", left)
	}
	if err, is := errors.AsType[*IncompleteError](c.Adopt(t.Context(), CheckAll)); !is || err.Missing != 2 {
		t.Fatalf("adopting a bucket without the objects: %v", err)
	}
	other.expectOwns(true)
	s.must(c.Adopt(t.Context(), Force))
	c.expectOwns(true)
}

func TestAnEmptyBucketIsNotTakenForTheOldOne(t *testing.T) {
	s := newSite(t)
	c := s.newLog()
	if err := c.Probe(t.Context()); !errors.Is(err, ErrNoRound) {
		t.Errorf("before the first round: %v", err)
	}
	c.upload()
	empty := buckettest.NewMemory()
	if _, err := c.copyTo("a", empty).Confirm(t.Context()); !errors.Is(err, errOtherBucket) {
		t.Errorf("with an empty bucket: %v", err)
	}
	if left := buckettest.Sizes(t, empty, ""); len(left) > 0 {
		t.Errorf("the wrong bucket got %v", left)
	}
	unmounted := c.copyTo("a", bucket.NewDir(t.TempDir()))
	for range 2 {
		if _, err := unmounted.Confirm(t.Context()); !errors.Is(err, bucket.ErrNoBucket) {
			t.Errorf("with an empty directory: %v", err)
		}
	}
}

func TestLookKnowsThatTheBucketRefusesWrites(t *testing.T) {
	s := newSite(t)
	c := s.newLog()
	c.upload()
	s.bucket.Set(buckettest.Fail, buckettest.Put)
	if _, err := c.Sweep(t.Context()); err == nil || c.Look(t.Context()) == nil {
		t.Errorf("the sweep ends with %v, and the status is %+v", err, c.Status())
	}
	s.bucket.Set(buckettest.None)
	c.sweepAfter(0)
	s.must(c.Look(t.Context()))
}

func TestOwnerOutlastsAFaultyBucket(t *testing.T) {
	s := newSite(t)
	c := s.newLog()
	live := c.upload()
	for _, fault := range []buckettest.Fault{buckettest.Fail, buckettest.FailAfter, buckettest.Throttle, buckettest.Lose, buckettest.Garble} {
		for _, op := range []buckettest.Op{buckettest.Put, buckettest.Get, buckettest.List, buckettest.Delete} {
			if fault == buckettest.Garble && op == buckettest.Put {
				continue // a damaged round needs an adoption, see below
			}
			c.kill(c.upload())
			s.bucket.Set(fault, op)
			for range 2 {
				s.pass(testKeep)
				_, _ = c.Sweep(t.Context())
			}
			s.bucket.Set(buckettest.None)
			c.expectOwns(true)
		}
	}
	s.bucket.Set(buckettest.Garble, buckettest.Put)
	s.pass(sweepInterval)
	if _, err := c.Sweep(t.Context()); !errors.Is(err, pieces.ErrCorrupt) {
		t.Errorf("with a bucket that stores other bytes: %v", err)
	}
	s.bucket.Set(buckettest.Hang)
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if _, err := c.Confirm(ctx); err == nil {
		t.Error("a bucket that hangs has confirmed the round")
	}
	s.bucket.Set(buckettest.None)
	s.must(c.Adopt(t.Context(), CheckAll))
	c.sweepAfter(0)
	c.sweepAfter(testKeep)
	if left := s.contents("objects/"); len(left) != 1 || !s.has(live.Name) || c.Status().Missing != 0 {
		t.Errorf("the bucket has %v, and the status is %+v", left, c.Status())
	}
}

func (s *site) read(name string) []byte {
	p, err := pieces.Get(s.t.Context(), s.bucket, name, make([]byte, s.contents("")[name]))
	s.must(err)
	return p
}

func TestLostObjectsAreReported(t *testing.T) {
	s := newSite(t)
	c := s.newLog()
	lost, damaged, dead := c.upload(), c.upload(), c.upload()
	c.upload()
	c.kill(dead)
	kept, changed := s.read(lost.Name), s.read(damaged.Name)
	changed[100]++
	s.must(errors.Join(s.bucket.Delete(t.Context(), lost.Name), s.bucket.Delete(t.Context(), dead.Name), s.bucket.Put(t.Context(), damaged.Name, changed)))
	c.sweepAfter(0)
	if n := c.Status().Missing; n != 1 {
		t.Errorf("the sweep misses %d objects", n)
	}
	r, err := c.Check(t.Context(), noProgress)
	s.must(err)
	if f := r.Findings; r.Objects != 3 || len(f) != 2 || f[0].Name != lost.Name || !f[0].Missing || f[1].Records.Range != damaged.Range || f[1].Missing {
		t.Errorf("the check finds %+v", r)
	}
	s.bucket.Set(buckettest.Throttle)
	if _, err := c.Check(t.Context(), noProgress); !errors.Is(err, bucket.ErrThrottled) {
		t.Errorf("the check of a bucket that throttles ends with %v", err)
	}
	s.bucket.Set(buckettest.None)
	s.must(s.bucket.Put(t.Context(), lost.Name, kept))
	c.sweepAfter(0)
	if n := c.Status().Missing; n != 0 {
		t.Errorf("after the object was put back, the sweep misses %d", n)
	}
}
