package tier

import (
	"crypto/rand"
	"errors"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/bucket/pieces"
	"github.com/polylog-broker/polylog/logstore/record"
)

func noProgress(int64, int64) {}

func (s *site) newLogWithSnapshots() *logCopy {
	c := s.newLog()
	c.opts.SnapshotInterval = 15 * time.Minute
	return c
}

func (c *logCopy) snapshot() *Snapshot {
	c.t.Helper()
	s, err := c.TakeSnapshot(c.t.Context(), noProgress)
	c.must(err)
	return s
}

func (s *site) snapshots() []Found {
	s.t.Helper()
	all, err := FindSnapshots(s.t.Context(), s.bucket, "")
	s.must(err)
	return all
}

// restore opens a snapshot, and reads all its records.
func (s *site) restore(snapshot *Snapshot) (c *logCopy, records int) {
	s.t.Helper()
	dir := s.t.TempDir()
	s.must(Restore(s.t.Context(), s.bucket, snapshot, dir, noProgress))
	c = s.open(dir, "a", s.bucket)
	s.must(c.store.Moment().Each(s.t.Context(), c.sh, func(record.Record) error {
		records++
		return nil
	}))
	return c, records
}

func TestRestoreHasTheMomentOfTheSnapshot(t *testing.T) {
	s := newSite(t)
	c := s.newLogWithSnapshots()
	c.upload()
	c.write(20)
	c.commit(logstore.Put("user", []byte("before")))
	// The last token that a snapshot draws is for the round right behind its moment.
	var hash uint64
	c.opts.Token = func() string {
		_, hash = c.store.Hash()
		return rand.Text()
	}
	taken, err := c.TakeSnapshot(t.Context(), func(int64, int64) { c.commit(logstore.Put("user", []byte("during"))) })
	s.must(err)
	c.write(3)
	all := s.snapshots()
	if len(all) != 1 || all[0].Number != taken.Number || c.Status().SnapshotBytes != taken.Bytes() {
		t.Fatalf("the bucket has %+v, and the status is %+v", all, c.Status())
	}
	back, records := s.restore(all[0].Snapshot)
	if user, _ := back.store.Get("user"); records != 22 || string(user) != "before" {
		t.Errorf("the restored log has %d records and the user %q", records, user)
	}
	if _, restored := back.store.Hash(); restored != hash {
		t.Errorf("the restored log has the hash %x, and the snapshot's was %x", restored, hash)
	}
	back.expectOwns(false)
	s.must(back.Adopt(t.Context(), CheckAll))
	if status := back.Status(); !status.SnapshotTime.Equal(taken.Time) || status.SnapshotBytes != taken.Bytes() {
		t.Errorf("the restored log does not know its snapshot: %+v", status)
	}
	if next := back.snapshot(); next.Number <= taken.Number {
		t.Errorf("snapshot %d follows %d", next.Number, taken.Number)
	}
}

func (s *site) damage(f snapshotFile) {
	s.t.Helper()
	name := pieces.Folder("id") + f.Pieces[0]
	piece := s.read(name)
	piece[0]++
	s.must(s.bucket.Put(s.t.Context(), name, piece))
}

func (c *logCopy) damageAndCheck(f snapshotFile) {
	c.t.Helper()
	c.damage(f)
	if r, err := c.Check(c.t.Context(), noProgress); err != nil || len(r.Findings) != 1 {
		c.t.Fatalf("the check ends with %+v, %v", r, err)
	}
}

func TestTheSnapshotThatStaysIsTheNewestSoundOne(t *testing.T) {
	// The next snapshot has another checkpoint, and the same first segment, which it mends.
	for name, v := range map[string]struct{ damagedFile, stays int }{"checkpoint": {0, 0}, "segment": {1, 1}} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			c := s.newLogWithSnapshots()
			var taken [2]*Snapshot
			for i := range taken {
				c.write(20)
				taken[i] = c.snapshot()
			}
			c.damageAndCheck(taken[1].Files[v.damagedFile])
			c.snapshot()
			all := s.snapshots()
			if len(all) != 2 || all[1].Number != taken[v.stays].Number {
				t.Fatalf("the bucket has %+v, want the newest and %d", all, taken[v.stays].Number)
			}
			s.restore(all[1].Snapshot)
		})
	}
}

func TestSnapshotReplacesAPieceThatACheckFoundDamaged(t *testing.T) {
	s := newSite(t)
	c := s.newLogWithSnapshots()
	c.write(20)
	c.damageAndCheck(c.snapshot().Files[1])
	if _, records := s.restore(c.snapshot()); records != 20 || c.store.Count(damagedPrefix) > 0 {
		t.Errorf("%d records are restored, and %d pieces count as damaged", records, c.store.Count(damagedPrefix))
	}
}

func TestRestoreTellsOfMissingObjects(t *testing.T) {
	s := newSite(t)
	c := s.newLogWithSnapshots()
	lost, _ := c.upload(), c.upload()
	taken, dir := c.snapshot(), t.TempDir()
	s.must(Restore(t.Context(), s.bucket, taken, dir, noProgress))
	s.must(CheckRestored(t.Context(), s.bucket, taken, dir))
	s.must(s.bucket.Delete(t.Context(), lost.Name))
	if err, is := errors.AsType[*IncompleteError](CheckRestored(t.Context(), s.bucket, taken, dir)); !is || *err != (IncompleteError{1, 2}) {
		t.Errorf("got %v", err)
	}
}

func TestSnapshotsUploadWhatIsNewAndTwoAreKept(t *testing.T) {
	s := newSite(t)
	c := s.newLogWithSnapshots()
	c.write(60)
	first := c.snapshot()
	for i := range 3 {
		if i == 1 {
			c.Owner = NewOwner(c.store, c.opts) // as after a restart
		}
		c.write(1)
		before := s.bucket.Calls(buckettest.Put)
		c.snapshot()
		// The round, the list, the checkpoint, and the last two segments.
		if n := s.bucket.Calls(buckettest.Put) - before; n > 6 || len(first.Files) < 10 {
			t.Errorf("%d uploads for one more record in %d files", n, len(first.Files))
		}
	}
	all, needed := s.snapshots(), map[string]bool{}
	for i, found := range all {
		if _, records := s.restore(found.Snapshot); records != 63-i {
			t.Errorf("snapshot %d has %d records", found.Number, records)
		}
		for _, f := range found.Snapshot.Files {
			needed[f.Pieces[0]] = true
		}
	}
	if pieces := s.contents("pieces/"); len(all) != 2 || len(pieces) != len(needed) {
		t.Errorf("%d snapshots need %d pieces, and the bucket has %d", len(all), len(needed), len(pieces))
	}
	lost := pieces.Folder("id") + all[0].Snapshot.Files[1].Pieces[0]
	s.must(s.bucket.Delete(t.Context(), lost))
	r, err := c.Check(t.Context(), noProgress)
	if err != nil || len(r.Findings) != 1 || r.Findings[0].Name != lost {
		t.Errorf("the check finds %+v and %v", r, err)
	}
	s.restore(c.snapshot())
}

func TestObjectsOutlastTheSnapshotsThatNeedThem(t *testing.T) {
	s := newSite(t)
	c := s.newLogWithSnapshots()
	o := c.upload()
	sweepLong := func() {
		c.sweepAfter(0)
		c.sweepAfter(2 * testKeep)
	}
	// The object dies while the first snapshot is uploaded.
	_, err := c.TakeSnapshot(t.Context(), func(int64, int64) {
		c.kill(o)
		sweepLong()
	})
	s.must(err)
	for range 2 {
		sweepLong()
		if !s.has(o.Name) {
			t.Fatal("an object is gone that a snapshot needs")
		}
		c.snapshot()
	}
	sweepLong()
	if s.has(o.Name) {
		t.Error("an object stays that no snapshot needs")
	}
	// Two snapshots that follow the sweep are enough, with no other round between them.
	o = c.upload()
	c.kill(o)
	c.sweepAfter(0)
	c.snapshot()
	c.snapshot()
	if c.sweepAfter(testKeep); s.has(o.Name) {
		t.Error("an object stays after two newer snapshots")
	}
	c.opts.SnapshotInterval = 0
	sweepLong()
	if left := s.contents(""); len(left) != 1 || !c.Status().SnapshotTime.IsZero() {
		t.Errorf("without snapshots the bucket keeps %v", left)
	}
}

func TestAFailedSnapshotHarmsNoEarlierOne(t *testing.T) {
	s := newSite(t)
	c := s.newLogWithSnapshots()
	c.write(8)
	good := c.snapshot()
	for _, fault := range []buckettest.Fault{buckettest.Fail, buckettest.FailAfter, buckettest.Throttle, buckettest.Garble, buckettest.Lose} {
		c.write(8)
		_, err := c.TakeSnapshot(t.Context(), func(int64, int64) { s.bucket.Set(fault, buckettest.Put) })
		s.bucket.Set(buckettest.None)
		if all := s.snapshots(); err == nil || len(all) != 1 || all[0].Number != good.Number {
			t.Fatalf("with fault %v the snapshot ends with %v, and leaves %+v", fault, err, all)
		}
	}
	if _, records := s.restore(c.snapshot()); records != 48 {
		t.Errorf("the next snapshot has %d records", records)
	}
	dir := t.TempDir()
	s.bucket.Set(buckettest.Garble, buckettest.Get)
	err := Restore(t.Context(), s.bucket, good, dir, noProgress)
	if unfinished, _ := logstore.Unfinished(nil, dir); !errors.Is(err, pieces.ErrCorrupt) || !unfinished {
		t.Errorf("a restore from other bytes ends with %v", err)
	}
	s.bucket.Set(buckettest.None)
	s.must(Restore(t.Context(), s.bucket, good, dir, noProgress))
}

func TestOnlyTheLaterOfTwoSnapshotsEnds(t *testing.T) {
	s := newSite(t)
	c := s.newLogWithSnapshots()
	c.write(8)
	nextLeader, begun := NewOwner(c.store, c.opts), false
	_, err := c.TakeSnapshot(t.Context(), func(int64, int64) {
		if !begun {
			begun = true
			_, err := nextLeader.TakeSnapshot(t.Context(), noProgress)
			s.must(err)
		}
	})
	if all := s.snapshots(); !errors.Is(err, errOvertaken) || len(all) != 1 {
		t.Fatalf("the earlier snapshot ends with %v, and leaves %+v", err, all)
	}
	s.restore(s.snapshots()[0].Snapshot)
}

func TestSnapshotsFollowTheirInterval(t *testing.T) {
	s := newSite(t)
	c := s.newLogWithSnapshots()
	for _, step := range []struct {
		pass time.Duration
		want int
	}{{0, 1}, {14 * time.Minute, 1}, {time.Minute, 2}} {
		s.pass(step.pass)
		_, err := c.SnapshotIfDue(t.Context())
		if n := len(s.snapshots()); err != nil || n != step.want {
			t.Fatalf("%v later there are %d snapshots, and the error is %v", step.pass, n, err)
		}
	}
}

func TestLeaderRepeatsOnlyItsOwnFailedSnapshotEarly(t *testing.T) {
	s := newSite(t)
	c := s.newLogWithSnapshots()
	c.write(8)
	leader := NewOwner(c.store, c.opts)
	_, err := c.TakeSnapshot(t.Context(), func(int64, int64) {
		s.pass(snapshotPause)
		_, err := leader.SnapshotIfDue(t.Context())
		s.must(err)
	})
	s.must(err)

	s.pass(c.opts.SnapshotInterval)
	s.bucket.Set(buckettest.Fail, buckettest.List)
	if _, err := leader.SnapshotIfDue(t.Context()); err == nil {
		t.Fatal("a snapshot was taken without a list")
	}
	s.bucket.Set(buckettest.None)
	for _, want := range []int{1, 2} {
		_, err := leader.SnapshotIfDue(t.Context())
		if n := len(s.snapshots()); err != nil || n != want {
			t.Fatalf("there are %d snapshots in place of %d, and the error is %v", n, want, err)
		}
		s.pass(snapshotPause)
	}
}
