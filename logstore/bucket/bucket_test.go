package bucket_test

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newDir(t *testing.T) (*bucket.Dir, string) {
	root := filepath.Join(t.TempDir(), "mount")
	must(t, os.Mkdir(root, 0o700))
	d := bucket.NewDir(root)
	must(t, bucket.Init(t.Context(), bucket.NewMetered(d)))
	return d, root
}

func TestDirMeetsTheContract(t *testing.T) {
	t.Parallel()
	d, _ := newDir(t)
	buckettest.Contract(t, d)
}

func TestBucketsForTestsMeetTheContract(t *testing.T) {
	t.Parallel()
	buckettest.Contract(t, bucket.NewMetered(buckettest.NewFaulty(buckettest.NewMemory())))
}

func TestMissingDirectoryIsNoEmptyBucket(t *testing.T) {
	t.Parallel()
	d, root := newDir(t)
	must(t, d.Put(t.Context(), "a/b", []byte("kept")))
	absent := func(state string) {
		for op, err := range buckettest.Requests(t.Context(), d, "a/b") {
			if !errors.Is(err, bucket.ErrNoBucket) || errors.Is(err, fs.ErrNotExist) {
				t.Errorf("%s in a directory that is %s: %v", op, state, err)
			}
		}
	}
	must(t, os.Rename(root, root+".away"))
	absent("missing")
	if err := d.Init(t.Context()); !errors.Is(err, bucket.ErrNoBucket) {
		t.Errorf("Init of a missing directory: %v", err)
	}
	must(t, os.Mkdir(root, 0o700))
	absent("unmounted")
	must(t, os.Remove(root)) // it fails if something was written there
	must(t, os.Rename(root+".away", root))
	if got := buckettest.Sizes(t, d, ""); len(got) != 1 || got["a/b"] != 4 {
		t.Errorf("the directory is back and lists %v", got)
	}
}

// Opening a named pipe blocks as a hung mount does.
func TestCallerLeavesAHungDirectory(t *testing.T) {
	t.Parallel()
	d, root := newDir(t)
	pipe := filepath.Join(root, "hung")
	must(t, syscall.Mkfifo(pipe, 0o600))
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := d.Get(ctx, "hung", 0, make([]byte, 1)); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v", err)
	}
	f, err := os.OpenFile(pipe, os.O_RDWR, 0) // this ends the call that hangs
	must(t, err)
	must(t, f.Close())
}

func TestMeterCountsFailuresButNoAnswers(t *testing.T) {
	t.Parallel()
	f := buckettest.NewFaulty(buckettest.NewMemory())
	m := bucket.NewMetered(f)
	for _, fault := range []buckettest.Fault{buckettest.None, buckettest.Lose, buckettest.Throttle} {
		f.Set(fault)
		buckettest.Requests(t.Context(), m, "a")
	}
	if got, want := m.Stats(), (bucket.Stats{Requests: 12, Failures: 4, UploadedBytes: 2, DownloadedBytes: 1}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
