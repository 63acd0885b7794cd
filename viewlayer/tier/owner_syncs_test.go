package tier

import (
	"context"
	"crypto/rand"
	"errors"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestAPowerLossDoesNotCostALogItsBucket(t *testing.T) {
	s, disk := newSite(t), vfs.NewMem()
	for range 2 {
		store, err := logstore.Open(logstore.Options{Dir: "log", FS: disk, Bucket: s.bucket, Sync: logstore.SyncOS, SegmentBytes: 64 << 10})
		s.must(err)
		_, err = NewOwner(store, OwnerOptions{Cluster: "id", Home: "a", Now: time.Now, Token: rand.Text}).Confirm(t.Context())
		disk = disk.Crash(vfs.CrashPlan{Kind: vfs.DropUnsynced})
		store.Close() // its disk has crashed
		s.must(err)
	}
}

// overtakeAtToken lets the next leader act when the owner draws a token, which it does between
// reading a key and writing it.
func (c *logCopy) overtakeAtToken(meanwhile func(next *Owner)) {
	next := NewOwner(c.store, c.opts)
	c.opts.Token = func() string {
		c.opts.Token = rand.Text
		meanwhile(next)
		return rand.Text()
	}
}

// A round that took back a sweep would let uploads enter objects that the sweep has dated.
func TestALateRoundDoesNotTakeBackASweep(t *testing.T) {
	c := newSite(t).newLog()
	before, err := c.Confirm(t.Context())
	c.must(err)
	c.overtakeAtToken(func(next *Owner) {
		_, err := next.Sweep(t.Context())
		c.must(err)
	})
	outdating := c.OutdateCopies(t.Context())
	if _, err := c.offloadIn(before); outdating != nil || !errors.Is(err, logstore.ErrConflict) {
		t.Errorf("the round ends with %v, and an upload from before the sweep with %v", outdating, err)
	}
}

func TestALateSnapshotDoesNotTakeThePlaceOfTheNextLeaders(t *testing.T) {
	c := newSite(t).newLogWithSnapshots()
	c.upload()
	c.overtakeAtToken(func(next *Owner) {
		_, err := next.TakeSnapshot(t.Context(), noProgress)
		c.must(err)
	})
	if _, err := c.TakeSnapshot(t.Context(), noProgress); !errors.Is(err, errOvertaken) || len(c.snapshots()) != 1 {
		t.Errorf("the late snapshot ends with %v, and the bucket has %d", err, len(c.snapshots()))
	}
}

// lateList calls a function before it lists.
type lateList struct {
	bucket.Bucket
	before func()
}

func (b lateList) List(ctx context.Context, prefix string, each func(bucket.Entry) error) error {
	b.before()
	return b.Bucket.List(ctx, prefix, each)
}

func TestASweepThatTheNextLeadersHasOvertakenDatesNothing(t *testing.T) {
	c := newSite(t).newLog()
	dead := c.upload()
	c.kill(dead)
	c.Owner.bucket = lateList{c.Owner.bucket, func() {
		_, err := NewOwner(c.store, c.opts).advance(t.Context(), true)
		c.must(err)
	}}
	if _, err := c.Sweep(t.Context()); !errors.Is(err, logstore.ErrConflict) || c.store.Count(deadPrefix) > 0 {
		t.Errorf("the sweep ends with %v, and has dated %d objects", err, c.store.Count(deadPrefix))
	}
}

func TestAnUploadThatHasLostItsPermissionMovesNothing(t *testing.T) {
	t.Parallel()
	for name, meanwhile := range map[string]func(*uploading){
		"a sweep begins": func(u *uploading) { u.sweepAfter(0) },
		"the topic is to stay local": func(u *uploading) {
			all, err := u.topics.All()
			u.must(err)
			u.must(u.topics.Alter(u.t.Context(), all[0], []topic.Change{{Op: topic.Set, Name: topic.ConfigRemoteStorage, Value: "false"}}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			var u *uploading
			u = newUploading(t, func(o *UploaderOptions) {
				o.Spawn = func(upload func()) {
					meanwhile(u)
					go upload()
				}
			})
			sh := u.topicWith(3, nil)
			u.pass(2 * time.Hour)
			if u.expectFloor(sh, 0); len(u.contents("objects/")) != 1 {
				t.Errorf("the upload has left %v", u.contents(""))
			}
		})
	}
}
