package restored

import (
	"os"
	"path/filepath"
	"time"
)

// Only the age of its files distinguishes a restored volume snapshot from the original volume. The
// snapshot lacks everything that happened since it was taken.

const (
	// absentName is an empty file with the time of the last write before a long absence. It preserves
	// that time in case this start fails, because opening the log updates the files.
	absentName = "absent"
	// restartTime is the longest downtime that is assumed to be an ordinary restart. Snapshotting a
	// volume, using it further and restoring it takes longer.
	restartTime = 5 * time.Minute
)

// LastWrite returns when a file of the directory was last written, or the zero time. It ignores the
// marker file, which an operator adds to old files.
func LastWrite(dir string) time.Time {
	entries, _ := os.ReadDir(dir) // the log reports a directory that cannot be read
	var last time.Time
	for _, e := range entries {
		if info, err := e.Info(); err == nil && e.Name() != markName && info.Mode().IsRegular() && info.ModTime().After(last) {
			last = info.ModTime()
		}
	}
	return last
}

// NoteAbsence marks a directory that has not been written for a long time. Call it before opening
// the log.
func NoteAbsence(dir string, now time.Time) error {
	last := LastWrite(dir)
	if last.IsZero() || now.Sub(last) <= restartTime || Absence(dir, now) > 0 {
		return nil
	}
	if err := create(dir, absentName); err != nil {
		return err
	}
	return os.Chtimes(filepath.Join(dir, absentName), last, last)
}

// Absence returns how long ago the recorded downtime began, or 0.
func Absence(dir string, now time.Time) time.Duration {
	info, err := os.Lstat(filepath.Join(dir, absentName))
	if err != nil {
		return 0
	}
	return max(now.Sub(info.ModTime()), time.Second)
}
