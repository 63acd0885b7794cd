package tier

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
)

func TestAnAdoptionKeepsNewerSnapshotsRestorable(t *testing.T) {
	s := newSite(t)
	primary := s.newLogWithSnapshots()
	behind, _ := s.restore(primary.snapshot())
	behind.opts.SnapshotInterval = time.Hour
	primary.upload()
	primary.write(20)
	newest := primary.snapshot()
	for range 2 { // a repeated adoption must not end the protection
		s.must(behind.Adopt(t.Context(), CheckAll))
		for range 3 {
			behind.snapshot()
			behind.sweepAfter(testKeep / 7)
		}
	}
	if all := s.snapshots(); len(all) != 3 || all[2].Number != newest.Number || !strings.HasPrefix(behind.Status().Spared, fmt.Sprint("snapshot ", newest.Number, " ")) {
		t.Fatalf("the bucket has %+v, and the status is %+v", all, behind.Status())
	}
	if _, records := s.restore(newest); records != 22 {
		t.Errorf("the former owner's last snapshot has %d records, want 22", records)
	}
	s.pass(testKeep / 2)
	current, _ := s.restore(behind.snapshot())
	s.must(current.Adopt(t.Context(), CheckAll))
	if all := s.snapshots(); len(all) != 2 || current.Status().Spared != "" {
		t.Errorf("after tier.keep, the bucket has %+v, and an up-to-date broker the status %+v", all, current.Status())
	}
}

func TestSnapshotsThatReachAReplicaLateAreKeptAndOutranked(t *testing.T) {
	s := newSite(t)
	primary := s.newLogWithSnapshots()
	behind, _ := s.restore(primary.snapshot())
	s.must(RequireAdoption(t.Context(), behind.store))
	mark := s.read(markOf("id"))
	var last *Snapshot
	for range 10 {
		primary.write(1)
		last = primary.snapshot()
	}
	late := map[string][]byte{}
	for _, folder := range []string{"pieces/", "snapshots/"} {
		for name := range s.contents(folder) {
			late[name] = s.read(name)
			s.must(s.bucket.Delete(t.Context(), name))
		}
	}
	s.must(s.bucket.Put(t.Context(), markOf("id"), mark))
	s.must(behind.Adopt(t.Context(), CheckAll))
	own := behind.snapshot()
	for name, data := range late {
		s.must(s.bucket.Put(t.Context(), name, data))
	}
	if newest := s.snapshots()[0]; newest.Number != own.Number {
		t.Errorf("a standby would follow snapshot %d, and not the owner's %d", newest.Number, own.Number)
	}
	for range 3 {
		own = behind.snapshot()
	}
	if _, records := s.restore(last); records != 10 {
		t.Errorf("the former owner's last snapshot has %d records, want 10", records)
	}
	for snapshot, want := range map[*Snapshot]bool{last: true, own: false} {
		if is, err := IsSuperseded(t.Context(), s.bucket, snapshot); is != want || err != nil {
			t.Errorf("snapshot %d is superseded: %v, %v", snapshot.Number, is, err)
		}
	}
}

func TestAReplicaKeepsPiecesWhoseListIsLate(t *testing.T) {
	s := newSite(t)
	primary := s.newLogWithSnapshots()
	primary.write(1)
	behind, _ := s.restore(primary.snapshot())
	primary.write(1)
	last := primary.snapshot()
	name := snapshotName("id", last.Number)
	list := s.read(name)
	s.must(s.bucket.Delete(t.Context(), name))
	s.must(behind.Adopt(t.Context(), CheckAll))
	var sizes []int
	for range 5 {
		behind.write(1)
		behind.snapshot()
		sizes = append(sizes, len(s.contents("pieces/")))
	}
	if sizes[4] != sizes[3] {
		t.Errorf("the new owner's pieces accumulate: %v", sizes)
	}
	s.must(s.bucket.Put(t.Context(), name, list))
	if _, records := s.restore(last); records != 2 {
		t.Errorf("the former owner's last snapshot has %d records, want 2", records)
	}
}

func TestRepeatedAdoptionsKeepASparedSnapshot(t *testing.T) {
	s := newSite(t)
	primary := s.newLogWithSnapshots()
	current, _ := s.restore(primary.snapshot())
	primary.write(1)
	newest := primary.snapshot()
	for range sparingsMax + 1 {
		s.must(current.Adopt(t.Context(), CheckAll))
		current, _ = s.restore(current.snapshot())
	}
	if _, records := s.restore(newest); records != 1 {
		t.Errorf("the spared snapshot has %d records, want 1", records)
	}
}

func TestASwitchoverDoesNotRepeatTheWarningOfAFailover(t *testing.T) {
	s := newSite(t)
	primary := s.newLogWithSnapshots()
	behind, _ := s.restore(primary.snapshot())
	primary.snapshot()
	s.must(behind.Adopt(t.Context(), CheckAll))
	current, _ := s.restore(behind.snapshot())
	s.must(current.Adopt(t.Context(), CheckAll))
	if behind.Status().Spared == "" || current.Status().Spared != "" {
		t.Errorf("the warnings are %q and %q", behind.Status().Spared, current.Status().Spared)
	}
}

func TestOnlyAnAdoptionReplacesTheOwner(t *testing.T) {
	s := newSite(t)
	primary := s.newLogWithSnapshots()
	s.must(primary.Adopt(t.Context(), CheckAll))
	expect := func(what string, c *logCopy, want bool) {
		t.Helper()
		s.pass(recheckAfter)
		c.Recheck(t.Context())
		if c.IsReplaced() != want {
			t.Errorf("%s is replaced: %v", what, !want)
		}
	}
	twin, moved := primary.copyTo("a", s.bucket), primary.copyTo("b", s.bucket)
	rehearsal, backup := primary.copyTo("a", s.bucket), primary.copyTo("a", s.bucket)
	s.must(RequireAdoption(t.Context(), rehearsal.store))
	s.bucket.Set(buckettest.Fail)
	expect("an owner without its bucket", primary, false)
	s.bucket.Set(buckettest.None)
	twin.snapshot()
	primary.expectOwns(false)
	expect("an owner whose copy took over by accident", primary, false)

	s.must(twin.Adopt(t.Context(), CheckAll))
	backup.opts.Restored = backup.opts.Now()
	expect("a restored backup", backup, false)
	expect("a moved directory", moved, false)
	expect("a rehearsal", rehearsal, false)
	expect("the former owner", primary, true)
	s.bucket.Set(buckettest.Fail)
	expect("the former owner without its bucket", primary, true)
	s.bucket.Set(buckettest.None)
	if err := primary.Adopt(t.Context(), CheckAll); !errors.Is(err, ErrOwnerRuns) {
		t.Fatalf("the former owner takes the bucket back with %v", err)
	}
	s.must(primary.Adopt(t.Context(), ReplaceOwner))
	expect("an owner that has adopted the bucket again", primary, false)
}

func TestACopyAdoptsWithoutForceOnlyFromASilentOwner(t *testing.T) {
	s := newSite(t)
	primary := s.newLogWithSnapshots()
	restore := func() *logCopy {
		c, _ := s.restore(primary.snapshot())
		s.pass(time.Second)
		c.opts.Restored, c.opts.SnapshotInterval = c.opts.Now(), 15*time.Minute
		return c
	}
	expectRefused := func(what string, c *logCopy) {
		t.Helper()
		if err := c.Adopt(t.Context(), CheckAll); !errors.Is(err, ErrOwnerRuns) {
			t.Fatalf("%s adopts the bucket with %v", what, err)
		}
	}
	early := restore()
	expectRefused("a rehearsal before the owner's next snapshot", early)
	expectRefused("a copied directory", primary.copyTo("b", s.bucket))
	s.pass(time.Minute)
	late := restore()
	s.pass(30 * time.Minute)
	expectRefused("a rehearsal whose owner is late", late)
	s.pass(silenceMargin)
	expectRefused("a copy that is older than the owner's last snapshot", early)
	s.must(late.Adopt(t.Context(), CheckAll))
	s.must(late.Adopt(t.Context(), CheckAll))
}
