//go:build linux && !portable

package vfs

import (
	"errors"

	"golang.org/x/sys/unix"
)

// Prefetch starts reading into the page cache and does not wait for it.
func (o osFile) Prefetch(off, size int64) {
	unix.Fadvise(int(o.f.Fd()), off, size, unix.FADV_WILLNEED) // a hint
}

// StartWriteback starts writing to the disk, and waits only for space in the disk's queue. It omits
// the wait flags, which would consume a write error that the next Sync must report.
func (o osFile) StartWriteback(off, size int64) {
	unix.SyncFileRange(int(o.f.Fd()), off, size, unix.SYNC_FILE_RANGE_WRITE) // a hint
}

// Sync calls fdatasync, which persists the data and size. fsync would also persist timestamps,
// which are not worth another journal write.
func (o osFile) Sync() error {
	if err := control(o.f, unix.Fdatasync); err != nil {
		return pathError("fdatasync", o.f, err)
	}
	return nil
}

// reserve allocates the file's first size bytes. before is its current size. If fallocate is
// unsupported, it only extends the file.
func (o osFile) reserve(before, size int64) error {
	err := control(o.f, func(fd int) error { return unix.Fallocate(fd, 0, 0, size) })
	if !errors.Is(err, unix.EOPNOTSUPP) && !errors.Is(err, unix.ENOSYS) {
		return err
	}
	if size <= before {
		return nil
	}
	return o.f.Truncate(size)
}

// availableUnit returns the size in bytes of the blocks that st counts.
func availableUnit(st *unix.Statfs_t) int64 {
	if st.Frsize == 0 {
		return int64(st.Bsize)
	}
	return int64(st.Frsize)
}
