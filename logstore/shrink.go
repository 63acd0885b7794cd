package logstore

import (
	"path/filepath"
	"time"
)

const (
	// shrinkBytes is how much disk space is freed at a time. A file system that discards (TRIMs)
	// freed blocks stalls all syncs meanwhile, for up to hundreds of milliseconds per segment.
	shrinkBytes = 2 << 20
	// A truncation faster than shrinkQuick barely delays syncs, so no pause follows it.
	shrinkQuick = 200 * time.Microsecond
)

// removeSpare removes a spare file. The file must have no readers, and its rename must be durable.
func (s *Store) removeSpare(f spare) error {
	path := filepath.Join(s.dir, f.name)
	if f.size > s.opts.shrinkBytes && !s.hasHardLink(f.name) && !s.space().isNearlyFull() {
		s.shrink(path, f.size)
	}
	return s.removeFile(f.name, harmless)
}

// shrink truncates a file in steps. While the log is being written, each step is followed by a
// pause of the same length. After an error the removal frees the rest, or reports the cause.
func (s *Store) shrink(path string, size int64) {
	f, err := s.fs.OpenWrite(path)
	if err != nil {
		return
	}
	defer f.Close() // nothing was written
	logged := s.stats.logBytes.Load()
	for size -= s.opts.shrinkBytes; size > 0; size -= s.opts.shrinkBytes {
		began := time.Now()
		if s.damaged.count.Load() > 0 || f.Truncate(size) != nil {
			// Stop if readers are waiting for a repair.
			return
		}
		pause := time.Since(began)
		if pause < shrinkQuick || s.stats.logBytes.Load() == logged {
			pause = 0
		}
		select {
		case <-s.stopTasks:
			return
		case <-time.After(pause):
		}
	}
}
