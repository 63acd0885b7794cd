package tier

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/bucket/pieces"
)

// newFrequentLog returns a log with a snapshot interval of a second.
func (s *site) newFrequentLog(o logstore.Options) (*logCopy, *bucket.Metered) {
	metered := bucket.NewMetered(s.bucket)
	o.Dir, o.Bucket, o.Sync = s.t.TempDir(), metered, logstore.SyncOS
	c := s.open(o.Dir, "a", metered)
	s.must(c.store.Close())
	store, err := logstore.Open(o)
	s.must(err)
	s.t.Cleanup(func() { store.Close() })
	c.opts.SnapshotInterval = time.Second
	c.Owner = NewOwner(store, c.opts)
	return c, metered
}

func TestFrequentSnapshotsUploadLessThanThreeTimesTheTraffic(t *testing.T) {
	s := newSite(t)
	c, metered := s.newFrequentLog(logstore.Options{SegmentBytes: 16 << 20})
	for i := range 100 { // a checkpoint is ten times the traffic of an interval
		c.commit(logstore.Put(fmt.Sprint("session/", i), make([]byte, 10<<10)))
	}
	last := c.snapshot()
	before := metered.Stats().UploadedBytes
	const seconds, recordsEach, recordBytes = 80, 10, 10_400
	for range seconds {
		c.write(recordsEach)
		s.pass(time.Second)
		last = c.snapshot()
	}
	if copies := float64(metered.Stats().UploadedBytes-before) / (seconds * recordsEach * recordBytes); copies >= 3 {
		t.Errorf("the uploads are %.1f times the traffic", copies)
	}
	if _, records := s.restore(last); records != seconds*recordsEach {
		t.Errorf("%d records are restored", records)
	}
}

func TestReplacedPiecesStayForAReader(t *testing.T) {
	s := newSite(t)
	c, _ := s.newFrequentLog(logstore.Options{SegmentBytes: 1 << 20})
	c.write(3)
	first := c.snapshot()
	s.must(c.store.Checkpoint())
	for _, wait := range []time.Duration{0, 0, pieceGrace - time.Second} {
		s.pass(wait)
		c.snapshot()
	}
	s.restore(first)
	s.pass(time.Second)
	if c.snapshot(); s.has(pieces.Folder("id") + first.Files[0].Pieces[0]) {
		t.Error("a piece stays after its grace period")
	}
}

func TestACheckThatOutlastsItsSnapshotStillHasAPieceReplaced(t *testing.T) {
	s := newSite(t)
	c, _ := s.newFrequentLog(logstore.Options{SegmentBytes: 1 << 20})
	c.write(3)
	files := c.snapshot().Files
	s.damage(files[len(files)-1])
	if r, err := c.Check(t.Context(), func(int64, int64) { c.snapshot() }); err != nil || len(r.Findings) != 1 {
		t.Fatalf("the check ends with %+v, %v", r, err)
	}
	s.restore(c.snapshot())
}

func TestALateWriteOfAFormerLeaderDoesNotEndFrequentSnapshots(t *testing.T) {
	s := newSite(t)
	c, _ := s.newFrequentLog(logstore.Options{SegmentBytes: 1 << 20})
	c.snapshot()
	late := s.read(markOf("id"))
	for range 2 * tokensKept {
		s.pass(time.Second)
		c.snapshot()
	}
	s.must(s.bucket.Put(t.Context(), markOf("id"), late))
	c.expectOwns(true)
}

func TestAStandbyOwnsNoBucketUntilItsAdoptionSucceeds(t *testing.T) {
	s := newSite(t)
	primary := s.newLogWithSnapshots()
	primary.snapshot()
	c, before := primary.copyTo("a", s.bucket), s.contents("") // it has the same home and round
	s.must(RequireAdoption(t.Context(), c.store))
	c.expectOwns(false)
	if c.sweepAfter(2 * testKeep); !maps.Equal(before, s.contents("")) {
		t.Error("the standby has changed the bucket")
	}
	s.bucket.Set(buckettest.Fail, buckettest.Put)
	if err := c.Adopt(t.Context(), CheckAll); err == nil || !AwaitsAdoption(c.store) {
		t.Errorf("an adoption without write access ends with %v, or counts", err)
	}
	s.bucket.Set(buckettest.None)
	s.must(c.Adopt(t.Context(), CheckAll))
	c.expectOwns(true)
	primary.expectOwns(false)
}
