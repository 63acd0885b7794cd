package vfs

import (
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// A duplicate of the descriptor stands for a child process that has not reached its exec.
func TestALockEndsAlthoughAChildHasItsFile(t *testing.T) {
	t.Parallel()
	name := filepath.Join(t.TempDir(), "lock")
	lock, err := OS.Lock(name)
	if err != nil {
		t.Fatal(err)
	}
	inherited, err := unix.FcntlInt(lock.(osLock).f.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(inherited)
	if err := lock.Close(); err != nil {
		t.Fatal(err)
	}
	if lock, err = OS.Lock(name); err != nil {
		t.Fatal(err)
	}
	lock.Close()
}
