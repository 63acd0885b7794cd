package restored

import (
	"os"
	"time"
)

// Absence returns how long ago a file of the directory was last written, or 0 if it has none. That
// is all that tells a snapshot of a volume from the volume: it lacks what happened in that time.
func Absence(dir string, now time.Time) time.Duration {
	entries, _ := os.ReadDir(dir) // the log reports a directory that cannot be read
	var last time.Time
	for _, e := range entries {
		if info, err := e.Info(); err == nil && info.Mode().IsRegular() && info.ModTime().After(last) {
			last = info.ModTime()
		}
	}
	if last.IsZero() {
		return 0
	}
	return max(now.Sub(last), 0)
}
