package buckettest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/polylog-broker/polylog/logstore/bucket"
)

// Contract runs the conformance tests for bucket.Bucket. The bucket must be empty.
func Contract(t *testing.T, b bucket.Bucket) {
	t.Run("ranges", func(t *testing.T) { ranges(t, b) })
	t.Run("lists", func(t *testing.T) { lists(t, b) })
	t.Run("deletions", func(t *testing.T) { deletions(t, b) })
	t.Run("replacements", func(t *testing.T) { replacements(t, b) })
	t.Run("refusals", func(t *testing.T) { refusals(t, b) })
}

func put(t *testing.T, b bucket.Bucket, name string, data []byte) {
	t.Helper()
	if err := b.Put(t.Context(), name, data); err != nil {
		t.Fatal(err)
	}
}

// Sizes returns the size of each object whose name begins with prefix.
func Sizes(t *testing.T, b bucket.Bucket, prefix string) map[string]int64 {
	t.Helper()
	sizes := map[string]int64{}
	err := b.List(t.Context(), prefix, func(e bucket.Entry) error {
		if _, twice := sizes[e.Name]; twice {
			t.Errorf("%s is listed twice", e.Name)
		}
		sizes[e.Name] = e.Size
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return sizes
}

func ranges(t *testing.T, b bucket.Bucket) {
	const size = 600_000
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // it never fails
	given := bytes.Clone(data)
	put(t, b, "ranges/object", given)
	clear(given)
	for _, r := range [][2]int{{0, size}, {0, 1}, {1, 1}, {7, 300_000}, {size - 1, 1}, {size - 5, 10}, {0, size + 1}, {size, 4}, {size + 9, 4}, {3, 0}} {
		p := make([]byte, r[1])
		n, err := b.Get(t.Context(), "ranges/object", int64(r[0]), p)
		if want := data[min(r[0], size):min(r[0]+r[1], size)]; err != nil || !bytes.Equal(p[:n], want) {
			t.Errorf("%d bytes at %d: got %d bytes and %v, want the object's %d", r[1], r[0], n, err, len(want))
		}
	}
	put(t, b, "ranges/empty", nil)
	if n, err := b.Get(t.Context(), "ranges/empty", 0, make([]byte, 8)); n != 0 || err != nil {
		t.Errorf("an empty object gives %d bytes and %v", n, err)
	}
}

func lists(t *testing.T, b bucket.Bucket) {
	want := map[string]int64{"lists/a/1": 1, "lists/a/b/2": 2, "lists/a/Z_-3": 3}
	for name, size := range want {
		put(t, b, name, make([]byte, size))
	}
	put(t, b, "lists/ab/4", []byte("four"))
	if got := Sizes(t, b, "lists/a/"); !maps.Equal(got, want) {
		t.Errorf("the list is %v, want %v", got, want)
	}
	if got := Sizes(t, b, "lists/none/"); len(got) > 0 {
		t.Errorf("an unused prefix lists %v", got)
	}
	all := Sizes(t, b, "")
	for name := range all {
		if bucket.CheckName(name) != nil {
			t.Errorf("the whole bucket lists %q", name)
		}
	}
	if all["lists/ab/4"] != 4 {
		t.Errorf("the whole bucket lists %v", all)
	}
	enough, calls := errors.New("enough"), 0
	err := b.List(t.Context(), "lists/", func(bucket.Entry) error {
		calls++
		return enough
	})
	if err != enough || calls != 1 {
		t.Errorf("a list that was ended returns %v after %d entries", err, calls)
	}
}

func deletions(t *testing.T, b bucket.Bucket) {
	put(t, b, "deletions/gone", []byte("x"))
	put(t, b, "deletions/gone2", []byte("x"))
	for _, name := range []string{"deletions/gone", "deletions/gone", "deletions/never/there"} {
		if err := b.Delete(t.Context(), name); err != nil {
			t.Fatal(err)
		}
		_, err := b.Get(t.Context(), name, 0, make([]byte, 1))
		if !errors.Is(err, bucket.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
			t.Errorf("reading %s after its deletion: %v", name, err)
		}
	}
	if got := Sizes(t, b, "deletions/"); len(got) != 1 || got["deletions/gone2"] != 1 {
		t.Errorf("after the deletion the list is %v", got)
	}
}

// replacements shows that a reader sees one whole object while others replace it.
func replacements(t *testing.T, b bucket.Bucket) {
	const name, unit = "replacements/object", 100_000
	version := func(v byte) []byte { return bytes.Repeat([]byte{v}, unit*int(v)) }
	read := func() (byte, error) {
		p := make([]byte, 5*unit)
		n, err := b.Get(t.Context(), name, 0, p)
		if err == nil && (n == 0 || !bytes.Equal(p[:n], version(p[0]))) {
			err = fmt.Errorf("read %d bytes that nobody has put", n)
		}
		return p[0], err
	}
	put(t, b, name, version(4))
	var all sync.WaitGroup
	for v := range byte(3) {
		all.Go(func() {
			putErr := b.Put(t.Context(), name, version(v+1))
			if _, err := read(); err != nil || putErr != nil {
				t.Error(putErr, err)
			}
		})
	}
	all.Wait()
	put(t, b, name, version(4))
	if v, err := read(); v != 4 || err != nil {
		t.Errorf("read version %d and %v after version 4 was put", v, err)
	}
}

func refusals(t *testing.T, b bucket.Bucket) {
	refused := func(ctx context.Context, name string, want error) {
		for op, err := range Requests(ctx, b, name) {
			if !errors.Is(err, want) || !errors.As(err, new(*bucket.Error)) {
				t.Errorf("%s %q: %v, want %v", op, name, err, want)
			}
		}
	}
	for _, name := range []string{"", "/a", "a/", "a//b", "../a", "a/../b", ".a"} {
		refused(t.Context(), name, bucket.ErrName)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	refused(ctx, "refusals/late", context.Canceled)
}

// Requests calls each method of the bucket for the name, and returns their errors.
func Requests(ctx context.Context, b bucket.Bucket, name string) map[Op]error {
	errs := map[Op]error{Put: b.Put(ctx, name, []byte("x"))}
	_, errs[Get] = b.Get(ctx, name, 0, make([]byte, 1))
	errs[Delete] = b.Delete(ctx, name)
	errs[List] = b.List(ctx, name+"/", func(bucket.Entry) error { return nil })
	return errs
}
