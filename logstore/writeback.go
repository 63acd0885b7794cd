package logstore

import "github.com/polylog-broker/polylog/logstore/vfs"

// A sync of tens of megabytes holds up every other sync on that disk, and so every confirm. Files
// that are synced only once complete therefore start writeback incrementally
// (docs/internals/cleaning.md#erasure).

// writebackBytes is how much data is written back at a time. It must be a power of two.
const writebackBytes = 1 << 20

// writebackStarter is a file that can send written bytes to the disk without waiting for it. That
// is a hint: it promises no durability, and leaves its errors to the next sync.
type writebackStarter interface {
	StartWriteback(off, size int64)
}

// writebackFile is a file that is written from front to back, and synced at the end.
type writebackFile struct{ vfs.File }

// WriteAt writes p, and starts writeback for each chunk that the write completes.
func (f writebackFile) WriteAt(p []byte, off int64) (int, error) {
	n, err := f.File.WriteAt(p, off)
	from, to := off&^(writebackBytes-1), (off+int64(n))&^(writebackBytes-1)
	if s, can := f.File.(writebackStarter); can && to > from {
		s.StartWriteback(from, to-from)
	}
	return n, err
}
