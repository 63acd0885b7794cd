package logstore

import "github.com/polylog-broker/polylog/logstore/vfs"

// A sync of tens of megabytes holds up every other sync on that disk, and so every confirm. A file
// that is synced only at its end therefore starts its way to the disk in pieces, as it is written
// (docs/design/cleaning.md#sparing-the-logs-syncs).

// writebackBytes is the size of those pieces, and a power of two.
const writebackBytes = 1 << 20

// writebackStarter is a file that can send written bytes to the disk without waiting for it. That
// is a hint: it promises no durability, and leaves its errors to the next sync.
type writebackStarter interface {
	StartWriteback(off, size int64)
}

// writebackFile is a file that is written from front to back, and synced at the end.
type writebackFile struct{ vfs.File }

// WriteAt also sends the pieces to the disk that the write has completed.
func (f writebackFile) WriteAt(p []byte, off int64) (int, error) {
	n, err := f.File.WriteAt(p, off)
	from, to := off&^(writebackBytes-1), (off+int64(n))&^(writebackBytes-1)
	if s, can := f.File.(writebackStarter); can && to > from {
		s.StartWriteback(from, to-from)
	}
	return n, err
}
