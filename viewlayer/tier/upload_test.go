package tier

import (
	"crypto/rand"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// uploading is a log whose topics keep an hour local, and whose objects have at least two records.
type uploading struct {
	*logCopy
	uploader *Uploader
	topics   *topic.Catalog
}

func newUploading(t *testing.T, change func(*UploaderOptions)) *uploading {
	return uploadingOn(newSite(t).newLog(), change)
}

func uploadingOn(log *logCopy, change func(*UploaderOptions)) *uploading {
	u := &uploading{logCopy: log}
	u.topics = topic.Open(topic.Options{Store: u.store, Now: u.opts.Now, NewID: func() topic.ID { return topic.ID([]byte(rand.Text())) }})
	o := UploaderOptions{
		Topics: u.topics, Defaults: topic.Defaults{RemoteStorage: true, LocalTime: time.Hour},
		ObjectMin: 2000, Owner: u.Owner, Now: u.opts.Now, Spawn: func(f func()) { go f() },
	}
	if change != nil {
		change(&o)
	}
	u.uploader = NewUploader(o)
	return u
}

// topicWith creates a topic with so many records.
func (u *uploading) topicWith(records int, config map[string]string) logstore.Shard {
	u.t.Helper()
	made, err := u.topics.Create(u.t.Context(), topic.Spec{Name: rand.Text(), Partitions: 1, AckPolicy: topic.Retain, Config: config})
	u.must(err)
	u.add(made.Shards[0], records)
	return made.Shards[0]
}

func (u *uploading) add(sh logstore.Shard, records int) {
	for range records {
		b := record.NewBuilder()
		b.Append(u.millis.Load(), nil, make([]byte, 1000), nil)
		batch, err := b.Build()
		u.must(err)
		u.commit(logstore.AppendBatch(sh, batch))
	}
}

// expectFloor runs a round, and returns its pause.
func (u *uploading) expectFloor(sh logstore.Shard, want int64) time.Duration {
	u.t.Helper()
	pause := u.uploader.Round(u.t.Context())
	if got := u.store.Floor(sh); got != want {
		u.t.Fatalf("the floor is %d, want %d; the round says: %v", got, want, u.uploader.Failure())
	}
	return pause
}

func TestOnlyDueRecordsMove(t *testing.T) {
	u := newUploading(t, nil)
	sh, tiny := u.topicWith(3, nil), u.topicWith(1, nil)
	local := u.topicWith(3, map[string]string{topic.ConfigRemoteStorage: "false"})
	u.expectFloor(sh, 0)
	if n := u.site.bucket.Calls(buckettest.Get) + u.site.bucket.Calls(buckettest.Put); n > 0 {
		t.Errorf("%d requests were made although nothing is due", n)
	}
	u.pass(2 * time.Hour)
	u.add(sh, 3)
	u.expectFloor(sh, 3)
	if u.store.Floor(tiny) > 0 || u.store.Floor(local) > 0 || u.uploader.Waiting() > 0 {
		t.Errorf("the other floors are %d and %d, and %d bytes wait", u.store.Floor(tiny), u.store.Floor(local), u.uploader.Waiting())
	}
}

func TestRecordsLeaveEarlyFromAFullDisk(t *testing.T) {
	pressed := false
	u := newUploading(t, func(o *UploaderOptions) { o.Pressed = func() bool { return pressed } })
	sh := u.topicWith(5, map[string]string{topic.ConfigLocalMillis: "-1"})
	u.expectFloor(sh, 0)
	pressed = true
	release := u.store.Hold([]logstore.Hold{{Shard: sh, From: 3}}) // as a Kafka transaction does
	u.expectFloor(sh, 3)
	release()
	u.expectFloor(sh, 5)
}

func TestLargestBacklogMovesFirst(t *testing.T) {
	var u *uploading
	u = newUploading(t, func(o *UploaderOptions) {
		o.Members = func() []Member { // is asked before each object
			u.pass(uploadTime)
			return nil
		}
	})
	small, large, other := u.topicWith(3, nil), u.topicWith(9, nil), u.topicWith(3, nil)
	u.pass(2 * time.Hour)
	if pause := u.expectFloor(large, 9); pause != 0 || u.store.Floor(small)+u.store.Floor(other) > 0 {
		t.Errorf("after the time for one object the pause is %v, and %d bytes wait", pause, u.uploader.Waiting())
	}
	u.expectFloor(large, 9)
	u.expectFloor(small, 3)
}

func TestFailingBucketKeepsRecordsLocal(t *testing.T) {
	u := newUploading(t, nil)
	sh := u.topicWith(3, nil)
	u.sweepAfter(2 * time.Hour)
	var last time.Duration
	for _, fault := range []buckettest.Fault{buckettest.Fail, buckettest.Throttle, buckettest.Garble, buckettest.Lose} {
		u.site.bucket.Set(fault, buckettest.Put)
		pause := u.expectFloor(sh, 0)
		if pause <= last || u.uploader.Failure() == nil || u.uploader.Waiting() < 3000 {
			t.Errorf("fault %d: the pause is %v after %v, %d bytes wait, the failure is %v", fault, pause, last, u.uploader.Waiting(), u.uploader.Failure())
		}
		last = pause
	}
	u.site.bucket.Set(buckettest.None)
	u.expectFloor(sh, 3)
	if u.uploader.Failure() != nil || u.uploader.Waiting() > 0 {
		t.Errorf("%d bytes wait, and the failure is %v", u.uploader.Waiting(), u.uploader.Failure())
	}
}

func TestNothingMovesUntilEveryMemberHasReadTheBucket(t *testing.T) {
	members := []Member{{"n1", 1}, {"n2", 1}}
	u := newUploading(t, func(o *UploaderOptions) { o.Members = func() []Member { return members } })
	sh := u.topicWith(3, nil)
	if err := u.uploader.Vouch(t.Context(), members[0]); !errors.Is(err, ErrNoRound) {
		t.Errorf("before the leader has written: %v", err)
	}
	u.sweepAfter(2 * time.Hour)
	u.must(u.uploader.Vouch(t.Context(), members[0]))
	u.must(u.uploader.Vouch(t.Context(), members[1]))
	members[1].Epoch++ // it has restarted with another bucket
	u.site.bucket.Set(buckettest.Lose, buckettest.Get)
	if u.uploader.Vouch(t.Context(), members[1]) == nil {
		t.Error("a node vouches for a bucket without the round")
	}
	u.site.bucket.Set(buckettest.None)
	u.expectFloor(sh, 0)
	if err := u.uploader.Failure(); err == nil || !strings.Contains(err.Error(), ": n2;") {
		t.Errorf("the failure is %v", err)
	}
	u.must(u.uploader.Vouch(t.Context(), members[1]))
	u.expectFloor(sh, 3)
}
