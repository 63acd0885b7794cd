package tier

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/bucket/pieces"
)

// picky is a bucket that asks a function before each write.
type picky struct {
	bucket.Bucket
	before func(name string) error
}

func (b *picky) Put(ctx context.Context, name string, data []byte) error {
	if b.before != nil {
		if err := b.before(name); err != nil {
			return &bucket.Error{Op: "put", Name: name, Err: err}
		}
	}
	return b.Bucket.Put(ctx, name, data)
}

func TestAFullBucketIsFreed(t *testing.T) {
	for name, refuses := range map[string]string{"all writes": "id/", "pieces": "id/pieces/", "the list": "id/snapshots/"} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			b := &picky{Bucket: s.bucket}
			c := s.open(t.TempDir(), "a", b)
			c.opts.SnapshotInterval = 15 * time.Minute
			dead, live := c.upload(), c.upload()
			c.snapshot()
			c.write(3)
			newest := c.snapshot()
			b.before = func(name string) error {
				if strings.HasPrefix(name, refuses) {
					return bucket.ErrFull
				}
				return nil
			}
			c.kill(dead)
			failThenSweep := func(d time.Duration) {
				t.Helper()
				c.write(1)
				if _, err := c.TakeSnapshot(t.Context(), noProgress); !errors.Is(err, bucket.ErrFull) {
					t.Fatalf("the snapshot ends with %v", err)
				}
				c.sweepAfter(d)
			}
			for range tokensKept + 2 { // the round that the bucket has must not be forgotten
				failThenSweep(time.Hour)
			}
			pieces := map[string]bool{}
			for _, f := range newest.Files {
				pieces[f.Pieces[0]] = true
			}
			if all := s.snapshots(); !s.has(dead.Name) || len(all) != 1 || len(s.contents("pieces/")) != len(pieces) {
				t.Fatalf("before tier.keep has passed, the bucket has %v", s.contents(""))
			}
			s.restore(newest)
			failThenSweep(testKeep)
			if s.has(dead.Name) || !s.has(live.Name) {
				t.Fatalf("after tier.keep, the bucket has %v", s.contents(""))
			}
			b.before = nil
			c.expectOwns(true)
			s.restore(c.snapshot())
		})
	}
}

func TestOnlyAFullBucketLosesWhatASnapshotNames(t *testing.T) {
	u := newUploading(t, nil)
	u.opts.SnapshotInterval = 30 * testKeep
	dead := u.upload()
	u.snapshot()
	u.kill(dead)
	sh := u.topicWith(3, nil)
	u.sweepAfter(2 * time.Hour)
	for _, fault := range []buckettest.Fault{buckettest.Fail, buckettest.Full} {
		u.site.bucket.Set(fault, buckettest.Put)
		u.expectFloor(sh, 0)
		u.site.bucket.Set(buckettest.None)
		u.sweepAfter(testKeep)
		if u.has(dead.Name) != (fault != buckettest.Full) {
			t.Errorf("after fault %d, the bucket has %v", fault, u.contents("objects/"))
		}
	}
}

func TestABucketMayTakeOneWriteASecondForAName(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &site{t: t, bucket: buckettest.NewFaulty(buckettest.NewMemory())}
		written := map[string]time.Time{}
		c := s.open(t.TempDir(), "a", &picky{s.bucket, func(name string) error {
			if time.Since(written[name]) < time.Second {
				return bucket.ErrThrottled
			}
			written[name] = time.Now()
			return nil
		}})
		c.opts.After = time.After
		c.Owner = NewOwner(c.store, c.opts)
		c.sweepAfter(0)
		for range 2 {
			c.snapshot()
			s.must(c.OutdateCopies(t.Context()))
			s.must(c.Try(t.Context(), "n1", true))
			s.must(c.Try(t.Context(), "n1", true))
		}
	})
}

func TestEveryKindOfRequestIsTried(t *testing.T) {
	s := newSite(t)
	c := s.newLog()
	for _, op := range []buckettest.Op{buckettest.Put, buckettest.Get, buckettest.List, buckettest.Delete, buckettest.Delete} {
		s.bucket.Set(buckettest.Fail, op)
		if err, is := errors.AsType[*bucket.Error](c.Try(t.Context(), "n1", true)); !is || err.Op != string(op) {
			t.Errorf("%s fails, and the trial ends with %v", op, err)
		}
		s.bucket.Set(buckettest.None)
	}
	if left := s.contents(""); len(left) != 1 {
		t.Errorf("a bucket that did not delete has %v", left)
	}
	s.bucket.Set(buckettest.Garble, buckettest.Get)
	if err := c.Try(t.Context(), "n1", true); !errors.Is(err, pieces.ErrCorrupt) || len(s.contents("")) > 0 {
		t.Errorf("with other bytes, the trial ends with %v and leaves %v", err, s.contents(""))
	}
	s.bucket.Set(buckettest.Fail, buckettest.Put, buckettest.Delete)
	s.must(c.Try(t.Context(), "n1", false)) // a copy changes nothing
}

func TestOnlyALostObjectIsGivenUp(t *testing.T) {
	u := newUploading(t, nil)
	sh := u.topicWith(0, nil)
	for i := range int64(3) {
		u.add(sh, 3)
		u.pass(2 * time.Hour)
		u.expectFloor(sh, 3*(i+1))
	}
	lost := u.store.AllObjects()[1]
	expectRefusal := func(name string, want error) {
		t.Helper()
		if _, err := u.FindLoss(t.Context(), u.topics, name); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	expectRefusal(lost.Name, ErrSoundObject)
	expectRefusal(markOf("id"), ErrUnknownObject)
	u.sweepAfter(0)
	u.site.bucket.Set(buckettest.Lose) // as another bucket would
	expectRefusal(lost.Name, bucket.ErrNotFound)
	u.site.bucket.Set(buckettest.None)

	u.must(u.site.bucket.Delete(t.Context(), lost.Name))
	u.commit(logstore.Delete(sh, logstore.Range{From: 3, To: 4}))
	loss, err := u.FindLoss(t.Context(), u.topics, lost.Name)
	if u.must(err); !loss.Missing || loss.Live != 2 || loss.Topic.Shards[loss.Partition] != sh {
		t.Fatalf("the loss is %+v", loss)
	}
	u.must(u.GiveUp(t.Context(), u.topics, loss))
	var offsets []int64
	for from, more := int64(0), true; more; {
		var chunk logstore.Chunk
		chunk, more, err = u.store.ReadFrom(sh, from, 1<<20, new(logstore.Buffer))
		u.must(err)
		for _, b := range chunk.Batches {
			offsets = append(offsets, b.BaseOffset())
		}
		from = chunk.Next
	}
	if ends := loss.Topic.Ends(); !slices.Equal(offsets, []int64{0, 1, 2, 6, 7, 8}) || len(ends) != 1 || ends[0].Messages != 2 {
		t.Errorf("the offsets %v are left, and the ends are %v", offsets, ends)
	}
	expectRefusal(lost.Name, ErrUnknownObject)
}

func TestTheNumberOfUploadsFollowsTheLine(t *testing.T) {
	for name, c := range map[string]struct {
		takes time.Duration
		want  int
	}{"quick": {time.Second, uploadsMax}, "slow": {uploadTime, 1}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := &site{t: t, bucket: buckettest.NewFaulty(buckettest.NewMemory())}
				var mu sync.Mutex
				var underWay, most int
				count := func(n int) {
					mu.Lock()
					defer mu.Unlock()
					underWay += n
					most = max(most, underWay)
				}
				log := s.open(t.TempDir(), "a", &picky{s.bucket, func(name string) error {
					if strings.HasPrefix(name, objectsOf("id")) {
						count(1)
						time.Sleep(c.takes)
						count(-1)
					}
					return nil
				}})
				log.opts.Now = time.Now
				s.millis.Store(time.Now().Add(-2 * time.Hour).UnixMilli())
				u := uploadingOn(log, nil)
				const topics = 12
				for range topics {
					u.topicWith(3, nil)
				}
				for u.uploader.Round(t.Context()) == 0 {
					u.must(u.uploader.Failure())
				}
				if n := len(u.store.AllObjects()); n != topics || most != c.want || u.uploader.Waiting() != 0 {
					t.Errorf("%d objects were uploaded, %d at a time, and %d bytes wait", n, most, u.uploader.Waiting())
				}
			})
		})
	}
}
