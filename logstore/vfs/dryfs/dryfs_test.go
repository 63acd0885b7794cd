package dryfs

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// describe returns the names and contents of the files in a directory.
func describe(t *testing.T, fsys vfs.FS, dir string) (all []byte) {
	names, err := fsys.List(dir)
	for _, name := range names {
		var f vfs.File
		if f, err = fsys.Open(filepath.Join(dir, name)); err != nil {
			break
		}
		info, _ := fsys.Stat(filepath.Join(dir, name))
		content, readErr := io.ReadAll(io.NewSectionReader(f, 0, info.Size+1))
		if err = errors.Join(readErr, f.Close()); err != nil {
			break
		}
		all = append(fmt.Appendf(all, "%s %d ", name, info.Size), content...)
	}
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func TestADryRunSeesItsChangesAndLeavesNone(t *testing.T) {
	t.Parallel()
	r, dry, untouched, proxyQueue := seed.Rand(t), New(), t.TempDir(), t.TempDir()
	for _, dir := range []string{untouched, proxyQueue} {
		for _, name := range []string{"0", "1"} {
			if err := os.WriteFile(filepath.Join(dir, name), bytes.Repeat([]byte("old"+name), pageBytes/2), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	before := describe(t, vfs.OS, untouched)
	for step := range 200 {
		op, name, other := r.IntN(12), fmt.Sprint(r.IntN(3)), fmt.Sprint(r.IntN(3))
		at, written := r.Int64N(3*pageBytes), bytes.Repeat([]byte{byte(step)}, 1+r.IntN(2*pageBytes))
		do := func(fsys vfs.FS, dir string) error {
			path, open := filepath.Join(dir, name), fsys.OpenWrite
			switch op {
			case 0:
				return fsys.Remove(path)
			case 1:
				return fsys.Rename(path, filepath.Join(dir, other))
			case 2, 3:
				open = fsys.Create
			}
			f, err := open(path)
			if err != nil {
				return err
			}
			switch op {
			case 4, 5, 6:
				err = f.Truncate(at)
			case 7:
				err = f.Preallocate(at + 1)
			default:
				_, err = f.WriteAt(written, at)
			}
			return errors.Join(err, f.Close())
		}
		got, want := do(dry, untouched), do(vfs.OS, proxyQueue)
		if (got == nil) != (want == nil) || !bytes.Equal(describe(t, dry, untouched), describe(t, vfs.OS, proxyQueue)) {
			t.Fatalf("after step %d, operation %d, the files differ; the errors are %v and %v", step, op, got, want)
		}
	}
	if !bytes.Equal(describe(t, vfs.OS, untouched), before) {
		t.Error("the real files have changed")
	}
}

func TestADryRunSharesTheRealLockAndCreatesNone(t *testing.T) {
	t.Parallel()
	name := filepath.Join(t.TempDir(), "lock")
	if _, err := New().Lock(name); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(name); err == nil {
		t.Error("the lock file was created")
	}
	for _, order := range [][2]vfs.FS{{vfs.OS, New()}, {New(), vfs.OS}} {
		held, err := order[0].Lock(name)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := order[1].Lock(name); !errors.Is(err, vfs.ErrLocked) {
			t.Errorf("the second lock gives %v", err)
		}
		if err := held.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
