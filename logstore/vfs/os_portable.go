//go:build !linux || portable

package vfs

import "golang.org/x/sys/unix"

// Sync uses os.File.Sync, because fsync on macOS leaves the data in the cache of the disk.
// os.File.Sync asks for F_FULLFSYNC there.
func (o osFile) Sync() error { return o.f.Sync() }

// reserve extends the file to size by writing zeros, which is the only portable way to allocate
// blocks. before is its current size. The sync makes file systems with delayed allocation report a
// full disk now, and spares the segment's first commit from flushing the zeros.
func (o osFile) reserve(before, size int64) error {
	if size <= before {
		return nil
	}
	for at := before; at < size; {
		n, err := o.f.WriteAt(zeros[:min(size-at, writeStride)], at)
		if err != nil {
			return err
		}
		at += int64(n)
	}
	return o.Sync()
}

var zeros [writeStride]byte

// availableUnit returns the size in bytes of the blocks that st counts. On Linux that would be
// Frsize, which is the same on local disks.
func availableUnit(st *unix.Statfs_t) int64 { return int64(st.Bsize) }
