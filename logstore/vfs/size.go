package vfs

import (
	"io/fs"

	"golang.org/x/sys/unix"
)

// DiskSize returns the total capacity in bytes of the disk that holds dir.
func DiskSize(dir string) (int64, error) {
	var st unix.Statfs_t
	if err := retry(func() error { return unix.Statfs(dir, &st) }); err != nil {
		return 0, &fs.PathError{Op: "statfs", Path: dir, Err: err}
	}
	return int64(st.Blocks) * availableUnit(&st), nil
}
