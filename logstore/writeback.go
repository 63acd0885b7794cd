package logstore

import "github.com/polylog-broker/polylog/logstore/vfs"

// A sync of tens of megabytes holds up every other sync on that disk, and so every confirm. Bytes
// that will be synced much later therefore start their way to the disk in pieces, as they are
// written (docs/decisions/0224-large-files-leave-for-the-disk-in-pieces.md).

// writebackBytes is the size of those pieces, and a power of two.
const writebackBytes = 1 << 20

// writebackStarter is a file that can send written bytes to the disk without waiting for it. That
// is a hint: it promises no durability, and leaves its errors to the next sync.
type writebackStarter interface {
	StartWriteback(off, size int64)
}

// startWriteback sends the pieces to the disk that a write of n bytes at off has completed.
func startWriteback(f vfs.File, off int64, n int) {
	from, to := off&^(writebackBytes-1), (off+int64(n))&^(writebackBytes-1)
	if s, can := f.(writebackStarter); can && to > from {
		s.StartWriteback(from, to-from)
	}
}

// writebackFile is a file that is written from front to back, and synced at the end.
type writebackFile struct{ vfs.File }

func (f writebackFile) WriteAt(p []byte, off int64) (int, error) {
	n, err := f.File.WriteAt(p, off)
	startWriteback(f.File, off, n)
	return n, err
}
