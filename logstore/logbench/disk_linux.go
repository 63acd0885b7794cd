//go:build linux && !portable

package logbench

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// syncData forces what was written to a file to the disk.
func syncData(f *os.File) error {
	if err := unix.Fdatasync(int(f.Fd())); err != nil {
		return fmt.Errorf("fdatasync of %s: %w", f.Name(), err)
	}
	return nil
}

// dropPageCache evicts a directory's files from the page cache. They must have been synced.
func dropPageCache(dir string) error {
	names, err := filesIn(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		f, err := os.Open(name)
		if err != nil {
			return err
		}
		err = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
		f.Close()
		if err != nil {
			return fmt.Errorf("dropping the cached pages of %s: %w", name, err)
		}
	}
	return nil
}

// isTmpfs reports whether the files in a directory are in memory only.
func isTmpfs(dir string) bool {
	var st unix.Statfs_t
	return unix.Statfs(dir, &st) == nil && st.Type == unix.TMPFS_MAGIC
}
