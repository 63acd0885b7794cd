package server

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestEachFileOfADataDirectoryCountsOnce(t *testing.T) {
	t.Parallel()
	const unit, segment = 256 << 10, "0000000000000001-0.seg"
	dir, content := t.TempDir(), make([]byte, unit)
	rand.Read(content) // a file system may compress zeros
	for _, name := range []string{
		segment, "0000000000000002-0.spare", "reserve", "reserve-cleaning", "order/reserve", "order/jetstream/1.blk",
		"aside-log-1/" + segment, "aside-log-1/reserve", "0000000000000001-0.ckpt", "notes/" + segment,
	} {
		name = filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, content, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	link := filepath.Join(t.TempDir(), "data")
	if err := errors.Join(os.Link(filepath.Join(dir, segment), filepath.Join(dir, "order", "body")), os.Symlink(dir, link)); err != nil {
		t.Fatal(err)
	}
	f := measureDirectory(link)
	got := [...]int64{f.Segments / unit, f.Reserves / unit, f.Replicated / unit, f.SetAside / unit, f.Other / unit}
	if want := [...]int64{2, 3, 1, 2, 2}; got != want {
		t.Errorf("the parts have %v files, want %v", got, want)
	}
}
