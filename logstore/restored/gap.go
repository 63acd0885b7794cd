package restored

import (
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// A restore cannot detect an earlier restore of the same data, but the data is older by then. A gap
// that grows with the data's age therefore also skips the offsets that the earlier restore used.

const (
	// AutoGap is the value of restore.offset_gap that means "auto".
	AutoGap = -1
	GapMax  = 1 << 30

	gapMin = 1 << 24
	// gapGrowth multiplies the square root of the age in seconds. Some clients need memory or time
	// for each skipped offset, so the gap only doubles in a day, and reaches GapMax in eight years.
	gapGrowth = 1 << 16
)

// Gap returns how many offsets a restore skips, given restore.offset_gap and the age of the data.
func Gap(setting int, age time.Duration) int64 {
	if setting != AutoGap {
		return int64(setting)
	}
	return min(gapMin+int64(gapGrowth*math.Sqrt(max(age.Seconds(), 0))), GapMax)
}

// Date writes the time of a marked directory's data into its marker file, because copying the
// directory or opening its log changes the times of its files. An earlier call's time is kept.
func Date(dir string, taken time.Time) error {
	if !IsPending(dir) || !dateOf(dir).IsZero() {
		return nil
	}
	f, err := os.OpenFile(filepath.Join(dir, markName), os.O_WRONLY|os.O_TRUNC|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(taken.UTC().Format(time.RFC3339Nano))
	return errors.Join(err, f.Sync(), f.Close())
}

// dateOf returns the time that Date has written, or the zero time.
func dateOf(dir string) time.Time {
	f, err := os.Open(filepath.Join(dir, markName))
	if err != nil {
		return time.Time{}
	}
	defer f.Close() // it was only read
	text, _ := io.ReadAll(io.LimitReader(f, int64(len(time.RFC3339Nano))))
	taken, _ := time.Parse(time.RFC3339Nano, string(text)) // a marker that an operator created is empty
	return taken
}

// DataTime returns the time of a directory's data, from its marker file or else from its files.
func DataTime(dir string) time.Time {
	if taken := dateOf(dir); !taken.IsZero() {
		return taken
	}
	return LastWrite(dir)
}
