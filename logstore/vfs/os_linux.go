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

// StartWriteback starts writing to the disk, and waits only for room in the disk's queue. The flags
// that wait for the outcome would take a write error away from the next Sync.
func (o osFile) StartWriteback(off, size int64) {
	unix.SyncFileRange(int(o.f.Fd()), off, size, unix.SYNC_FILE_RANGE_WRITE) // a hint
}

// Sync calls fdatasync, which keeps the size. The times of access and change, which fsync keeps
// too, are not worth a second write to the journal.
func (o osFile) Sync() error {
	if err := control(o.f, unix.Fdatasync); err != nil {
		return pathError("fdatasync", o.f, err)
	}
	return nil
}

// reserve allocates blocks for the first size bytes of a file that has the size before. On a file
// system that cannot reserve, the file only gets its size.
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

// availableUnit returns the bytes of a block as st counts them.
func availableUnit(st *unix.Statfs_t) int64 {
	if st.Frsize == 0 {
		return int64(st.Bsize)
	}
	return int64(st.Frsize)
}
