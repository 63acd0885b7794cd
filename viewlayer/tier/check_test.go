package tier

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
)

// failingOnce fails the first list and the first download of the snapshots' lists.
type failingOnce struct {
	bucket.Bucket
	listed, got bool
}

func (b *failingOnce) List(ctx context.Context, prefix string, each func(bucket.Entry) error) error {
	if prefix == snapshotsOf("id") && !b.listed {
		b.listed = true
		return buckettest.ErrInjected
	}
	return b.Bucket.List(ctx, prefix, each)
}

func (b *failingOnce) Get(ctx context.Context, name string, off int64, p []byte) (int, error) {
	if strings.HasPrefix(name, snapshotsOf("id")) && !b.got {
		b.got = true
		return 0, buckettest.ErrInjected
	}
	return b.Bucket.Get(ctx, name, off, p)
}

func TestCheckRepeatsTheRequestsForASnapshotsList(t *testing.T) {
	s := newSite(t)
	c := s.newLogWithSnapshots()
	c.snapshot()
	retries := 0
	checker := c.copyTo("b", &failingOnce{Bucket: s.bucket})
	checker.opts.After = func(time.Duration) <-chan time.Time {
		retries++
		return time.After(0)
	}
	r, err := checker.Check(t.Context(), noProgress)
	if err != nil || r.Snapshot == nil || len(r.Findings) > 0 || retries != 2 {
		t.Errorf("after %d retries the check ends with %+v, %v", retries, r, err)
	}
}

func TestCheckKeepsItsFindingsBesideAnError(t *testing.T) {
	s := newSite(t)
	c := s.newLogWithSnapshots()
	lost, _ := c.upload(), c.upload()
	s.damage(c.snapshot().Files[0])
	s.must(s.bucket.Delete(t.Context(), lost.Name))
	// The steps are the two objects, and then the damaged piece.
	checkWith := func(step int, mishap func()) (*Report, error) {
		defer s.bucket.Set(buckettest.None)
		return c.Check(t.Context(), func(int64, int64) {
			if step--; step == 0 {
				mishap()
			}
		})
	}
	for i, want := range []struct{ findings, noted int }{{1, 0}, {1, 0}, {2, 1}} {
		r, err := checkWith(i+1, func() { s.bucket.Set(buckettest.Fail) })
		if !errors.Is(err, buckettest.ErrInjected) || len(r.Findings) != want.findings || r.Snapshot != nil || c.store.Count(damagedPrefix) != want.noted {
			t.Errorf("the bucket fails after step %d: got %+v, %v, and %d noted pieces", i+1, r, err, c.store.Count(damagedPrefix))
		}
	}
	if r, err := checkWith(3, func() { s.must(c.store.Close()) }); !errors.Is(err, logstore.ErrClosed) || len(r.Findings) != 2 {
		t.Errorf("with a log that takes no note the check ends with %+v, %v", r, err)
	}
}
