package tier

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/bucket/pieces"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// directLog is a log that writes packs, and whose records never move for their age.
type directLog struct{ *uploading }

func directOn(log *logCopy, change func(*UploaderOptions)) directLog {
	d := directLog{uploadingOn(log, change)}
	d.uploader.StartPacking(0)
	d.sweepAfter(0)
	return d
}

func (d directLog) directTopic() logstore.Shard {
	return d.topicWith(0, map[string]string{topic.ConfigRemoteWrite: "direct", topic.ConfigLocalMillis: "-1"})
}

// uploaded returns the transaction for a record of so many bytes, after the upload of its pack.
func (d directLog) uploaded(sh logstore.Shard, bytes int) logstore.Txn {
	b := record.NewBuilder()
	b.Append(d.millis.Load(), nil, make([]byte, bytes), nil)
	batch, err := b.Build()
	d.must(err)
	do := []logstore.Op{logstore.AppendBatch(sh, batch)}
	return logstore.Txn{Do: do, Packed: d.store.Pack(d.t.Context(), do)}
}

// commitStub returns the name of the shard's newest pack afterwards, or "".
func (d directLog) commitStub(sh logstore.Shard, t logstore.Txn) (pack string) {
	_, err := d.store.Commit(d.t.Context(), t)
	d.must(err)
	d.must(d.store.EachPacked(d.t.Context(), sh, func(b logstore.RemoteObject) bool {
		pack = b.Name
		return true
	}))
	return pack
}

func (d directLog) addStub(sh logstore.Shard) string { return d.commitStub(sh, d.uploaded(sh, 5000)) }

func (d directLog) expectPacks(n int, when string) {
	d.t.Helper()
	if got := d.contents("packs/"); len(got) != n {
		d.t.Fatalf("%s the bucket has %d packs, want %d", when, len(got), n)
	}
}

func TestAPackOutlastsItsRemoteRefsAndKeep(t *testing.T) {
	d := directOn(newSite(t).newLog(), nil)
	merged, deleted := d.directTopic(), d.directTopic()
	d.addStub(merged)
	d.addStub(deleted)
	d.add(merged, 1)
	d.expectFloor(merged, 0)
	release := d.store.Hold([]logstore.Hold{{Shard: merged}}) // as a Kafka transaction does
	d.commit(logstore.TrimBefore(deleted, 1))
	for range 3 {
		d.sweepAfter(testKeep)
		d.expectFloor(merged, 0)
	}
	d.expectPacks(2, "with a live stub")
	release()
	d.expectFloor(merged, 1) // the record behind the last remote reference stays local
	d.sweepAfter(0)
	d.sweepAfter(testKeep - time.Second)
	d.expectPacks(2, "before tier.keep has passed")
	d.sweepAfter(time.Second)
	d.expectPacks(0, "after tier.keep")
	if marks, dead := d.store.PackMarks(), d.Status().DeadObjects+d.store.Count(folderPrefix); len(marks)+dead > 0 {
		t.Errorf("the marks %v and %d other keys are left", marks, dead)
	}
}

func TestASweepBetweenUploadAndCommitEndsThePack(t *testing.T) {
	d := directOn(newSite(t).newLog(), nil)
	sh := d.directTopic()
	underWay, late := d.uploaded(sh, 5000), d.uploaded(sh, 5000)
	for i := range packsAtOnce {
		d.must(d.site.bucket.Put(t.Context(), fmt.Sprint(d.currentRound().packFolder(), i), []byte{1}))
	}
	if d.sweepAfter(time.Minute); d.Status().DeadObjects > 0 {
		t.Fatal("the packs of the present round are dated")
	}
	d.sweepAfter(sweepInterval)
	if d.commitStub(sh, underWay) == "" || d.Status().DeadObjects > 0 {
		t.Fatal("a new round has ended a write that was under way")
	}
	d.commit(logstore.TrimBefore(sh, 1))
	d.sweepAfter(0)
	d.sweepAfter(testKeep)
	d.expectPacks(0, "without a stub")
	if pack := d.commitStub(sh, late); late.Packed == nil || pack != "" {
		t.Errorf("a stub names the deleted pack %q", pack)
	}
}

func TestAPackOutlastsTheSnapshotsThatNeedIt(t *testing.T) {
	s := newSite(t)
	b := &picky{Bucket: s.bucket}
	d := directOn(s.open(t.TempDir(), "a", b), nil)
	d.opts.SnapshotInterval = time.Hour
	sh := d.directTopic()
	needed := d.addStub(sh)
	d.snapshot()
	d.sweepAfter(sweepInterval)
	d.addStub(sh)
	d.expectFloor(sh, 2)
	d.sweepAfter(sweepInterval)
	d.sweepAfter(0)
	d.sweepAfter(testKeep)
	d.expectPacks(2, "with an old snapshot")

	b.before = func(name string) error {
		if strings.HasPrefix(name, "id/pieces/") {
			return bucket.ErrFull
		}
		return nil
	}
	for i := range 3 {
		if _, err := d.TakeSnapshot(t.Context(), noProgress); !errors.Is(err, bucket.ErrFull) {
			t.Fatalf("the snapshot ends with %v", err)
		}
		d.sweepAfter(0)
		if i == 1 {
			d.commit(logstore.DropShard(sh)) // by mistake, so that the snapshot is needed
		}
	}
	if d.expectPacks(1, "when it is full"); !d.has(needed) {
		t.Fatal("the snapshot has lost a record that was live within tier.keep")
	}
	b.before = nil
	d.snapshot()
	d.snapshot()
	d.sweepAfter(0)
	d.expectPacks(0, "with newer snapshots")
}

func TestAShortKeepEndsARoundOfPacksSooner(t *testing.T) {
	d := directOn(newSite(t).newLog(), nil)
	d.opts.Keep = time.Minute
	sh := d.directTopic()
	expectNewRound := func(want bool, when string) {
		t.Helper()
		before := d.currentRound()
		if d.sweepAfter(time.Minute); (d.currentRound() != before) != want {
			t.Fatalf("%s the round is %v after %v", when, d.currentRound(), before)
		}
	}
	expectNewRound(false, "without packs")
	d.addStub(sh)
	d.Owner.uploading.Add(1)
	expectNewRound(false, "during an upload")
	d.Owner.uploading.Add(-1)
	expectNewRound(true, "with a pack")
	d.addStub(sh)
	expectNewRound(false, "before the merge")
}

func TestTheWriterMergesAndTheLeaderStandsIn(t *testing.T) {
	self, live := int32(2), []int32{1, 2, 3}
	d := directOn(newSite(t).newLog(), func(o *UploaderOptions) { o.Nodes = func() (int32, []int32) { return self, live } })
	sh, plain := d.directTopic(), d.topicWith(3, map[string]string{topic.ConfigLocalMillis: "0"})
	d.pass(time.Second)
	d.commitStub(sh, d.uploaded(sh, int(d.store.PackCacheBytes()/2)))
	d.uploader.Merge(t.Context())
	if d.store.Floor(sh) != 1 || d.store.Floor(plain) != 0 || d.store.RemoteStats().Downloads > 0 {
		t.Fatalf("the floors are %d and %d: %+v", d.store.Floor(sh), d.store.Floor(plain), d.store.RemoteStats())
	}
	d.addStub(sh)
	d.sweepAfter(sweepInterval)
	self = 1
	d.expectFloor(sh, 1)
	self, live = 3, []int32{1, 3}
	if d.uploader.Merge(t.Context()); d.store.Floor(sh) != 1 {
		t.Fatal("a node has merged that neither leads nor has written")
	}
	self = 1
	d.expectFloor(sh, 2)

	self = 3
	d.addStub(sh)
	d.sweepAfter(sweepInterval)
	self = 1
	d.pass(standInAfter) // the writer is live, and does not merge
	d.expectFloor(sh, 3)

	self = 3
	d.addStub(sh)
	self, d.uploader.opts.Pressed = 1, func() bool { return true }
	d.expectFloor(sh, 3)
	d.add(sh, 3) // the writer has fallen back to the log
	d.expectFloor(sh, 7)
}

func TestRemoteRefsOfALocalTopicAreMergedAtOnce(t *testing.T) {
	d := directOn(newSite(t).newLog(), func(o *UploaderOptions) { o.ObjectMin = 1 << 20 })
	sh := d.topicWith(0, map[string]string{topic.ConfigRemoteStorage: "false"})
	d.addStub(sh)
	d.add(sh, 3)
	d.expectFloor(sh, 1)
}

func TestALostPackIsReportedAndHoldsUpNoOtherMerge(t *testing.T) {
	writer := directOn(newSite(t).newLog(), nil)
	broken, sound := writer.directTopic(), writer.directTopic()
	lost := writer.commitStub(broken, writer.uploaded(broken, 9000))
	writer.addStub(sound)
	writer.must(writer.site.bucket.Delete(t.Context(), lost))
	d := directOn(writer.copyTo("a", writer.site.bucket), nil) // as after a restart
	d.expectFloor(sound, 1)
	if pause := d.expectFloor(sound, 1); pause > surveyPauseMin {
		t.Errorf("the other partitions wait for %v", pause)
	}
	if d.store.Floor(broken) > 0 || d.Status().Missing != 1 || !errors.Is(d.uploader.Failure(), bucket.ErrNotFound) {
		t.Errorf("%+v, and the uploader says: %v", d.Status(), d.uploader.Failure())
	}
}

func TestOnlyAnOwnerWhoseNodesCanReadWritesPacks(t *testing.T) {
	member := Member{"a", 1}
	d := directOn(newSite(t).newLog(), func(o *UploaderOptions) { o.Members = func() []Member { return []Member{member} } })
	expectPermit := func(d directLog, want bool) {
		t.Helper()
		isPacked := d.uploaded(d.sh, 5000).Packed != nil
		if err := d.store.PackStats().Failure; isPacked != want || (err == nil) != want {
			t.Fatalf("packed: %v, with the failure %v", isPacked, err)
		}
	}
	expectPermit(d, false)
	d.must(d.uploader.Vouch(t.Context(), member))
	expectPermit(d, true)
	restored := directOn(d.copyTo("b", d.site.bucket), nil)
	expectPermit(restored, false)
	d.must(restored.Adopt(t.Context(), ReplaceOwner))
	expectPermit(restored, true)
	d.pass(confirmedFor)
	expectPermit(d, false)
}

// endlessList lists none of the folders, as if a day of older packs came first.
type endlessList struct{ bucket.Bucket }

func (b endlessList) List(ctx context.Context, prefix string, each func(bucket.Entry) error) error {
	for prefix == "id/packs/" {
		if err := each(bucket.Entry{Name: prefix + "other"}); err != nil {
			return err
		}
	}
	return b.Bucket.List(ctx, prefix, each)
}

func TestPacksAreDeletedWithoutAWholeList(t *testing.T) {
	former := directOn(newSite(t).newLog(), nil)
	sh := former.directTopic()
	d := directOn(former.copyTo("b", endlessList{former.site.bucket}), nil)
	former.addStub(sh)
	d.must(d.Adopt(t.Context(), ReplaceOwner))
	d.uploaded(sh, 5000)
	d.expectPacks(2, "at first")
	for range 3 {
		d.sweepAfter(testKeep)
	}
	d.expectPacks(0, "in the end")
}

func TestAPackThatArrivesAfterItsRoundIsDeleted(t *testing.T) {
	d := directOn(newSite(t).newLog(), nil)
	d.must(d.site.bucket.Put(t.Context(), "id/packs/1/1-LATE", []byte{1}))
	d.sweepAfter(0)
	d.sweepAfter(testKeep)
	d.expectPacks(0, "in the end")
}

func TestAMergeIsDurableBeforeItsPacksGo(t *testing.T) {
	d := directOn(newSite(t).newLog(), nil)
	d.opts.Keep = time.Second
	sh := d.directTopic()
	d.addStub(sh)
	d.sweepAfter(time.Second)
	d.expectFloor(sh, 1)
	d.sweepAfter(0)
	dated := d.store.LastSeq()
	d.sweepAfter(time.Second)
	if d.expectPacks(0, "in the end"); d.store.DurableSeq() < dated {
		t.Errorf("entry %d is durable, and not %d", d.store.DurableSeq(), dated)
	}
}

// node returns the owner on a node of a cluster.
func (s *site) node(order *logtest.Order, b bucket.Bucket) *logCopy {
	store, err := logstore.Open(logstore.Options{Dir: "log", FS: vfs.NewMem(), Bucket: b, Sequencer: order, SegmentBytes: 64 << 10})
	s.must(err)
	s.t.Cleanup(func() { store.Close() })
	now := func() time.Time { return time.UnixMilli(s.millis.Load()) }
	return &logCopy{site: s, Owner: NewOwner(store, OwnerOptions{Cluster: "id", Keep: testKeep, Now: now, Token: rand.Text})}
}

func TestANodeWithACopyOfTheBucketStopsWritingPacks(t *testing.T) {
	s, order, copied := newSite(t), logtest.New(), buckettest.NewMemory()
	leader, other := s.node(order, s.bucket), s.node(order.Node(), copied)
	leader.sweepAfter(0)
	mark, err := pieces.Get(t.Context(), s.bucket, markOf("id"), make([]byte, markMax))
	s.must(errors.Join(err, copied.Put(t.Context(), markOf("id"), mark)))
	leader.sweepAfter(sweepInterval)
	s.must(other.store.CatchUp(t.Context()))
	s.must(other.confirmLately(t.Context())) // the leader may still be writing the round
	s.pass(time.Minute)
	for range 2 {
		if err := other.confirmLately(t.Context()); err == nil {
			t.Error("the node goes on with a bucket that no other node reads")
		}
		leader.sweepAfter(sweepInterval)
		s.must(other.store.CatchUp(t.Context()))
	}
}

func TestALaggingNodeOpensNoPastFolder(t *testing.T) {
	s, order := newSite(t), logtest.New()
	lagging := order.Node()
	leader, other := s.node(order, s.bucket), s.node(lagging, s.bucket)
	leader.sweepAfter(0)
	s.must(other.store.CatchUp(t.Context()))
	lagging.Hold()
	leader.sweepAfter(sweepInterval)
	proposals, opened := order.Len(), make(chan string)
	go func() {
		folder, _ := other.openFolder(t.Context())
		opened <- folder
	}()
	seed.Await(t, "the proposal", func() bool { return order.Len() > proposals })
	lagging.Release()
	if got, want := <-opened, leader.currentRound().packFolder(); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestDeletingRecordsFreesABucketThatIsFullOfPacks(t *testing.T) {
	d := directOn(newSite(t).newLog(), nil)
	d.opts.SnapshotInterval = time.Hour
	sh := d.directTopic()
	d.addStub(sh)
	d.snapshot()
	d.commit(logstore.DropShard(sh))
	d.site.bucket.Set(buckettest.Full, buckettest.Put)
	if _, err := d.TakeSnapshot(t.Context(), noProgress); !errors.Is(err, bucket.ErrFull) {
		t.Fatalf("the snapshot ends with %v", err)
	}
	for range 3 {
		d.sweepAfter(testKeep)
	}
	d.expectPacks(0, "in the end")
}

func TestAFolderOfLostPacksIsGivenUpAtOnce(t *testing.T) {
	d := directOn(newSite(t).newLog(), nil)
	sh := d.directTopic()
	first, _, last := d.addStub(sh), d.addStub(sh), d.addStub(sh)
	d.must(d.removeAll(t.Context(), []string{first, last}))
	loss, err := d.FindLoss(t.Context(), d.topics, d.currentRound().packFolder())
	d.must(errors.Join(err, d.GiveUp(t.Context(), d.topics, loss)))
	left, _ := d.store.Live(sh)
	if next, _ := d.store.NextLive(sh, 0); next != 1 || left != 1 {
		t.Errorf("%d records are left, from offset %d", left, next)
	}
}
