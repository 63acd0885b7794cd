package logstore

import (
	"path/filepath"
	"time"
)

const (
	// shrinkBytes is how much disk space is given back at a time. A file system that tells the disk of
	// freed blocks holds up every sync meanwhile: for a whole segment, up to hundreds of milliseconds.
	shrinkBytes = 2 << 20
	// shrinkQuick is the time of a step after which the syncs need no turn of their own.
	shrinkQuick = 200 * time.Microsecond
)

// removeSpare removes a file that has the name of a spare one, durably, and that nobody reads.
func (s *Store) removeSpare(f spare) error {
	path := filepath.Join(s.dir, f.name)
	if f.size > s.opts.shrinkBytes && !s.hasOtherName(f.name) && !s.space().isNearlyFull() {
		s.shrink(path, f.size)
	}
	return s.removeFile(f.name, harmless)
}

// shrink cuts a file down in steps. While the log is being written, each step is followed by a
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
		if s.damaged.count.Load() > 0 || f.Truncate(size) != nil { // readers wait for the cleaner to heal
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
