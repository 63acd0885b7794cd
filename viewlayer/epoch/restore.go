package epoch

import (
	"context"
	"encoding/binary"
	"math"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const (
	// clockZero is 2025-01-01 in Unix seconds. The seconds since then fit an epoch until 2092.
	clockZero = 1_735_689_600
	// clockMax leaves room for the epochs that follow a restore.
	clockMax = math.MaxInt32 - 1<<24
	// restoreStep exceeds the number of epochs that restarts can add between a backup and its restore.
	restoreStep = 1 << 16
)

// RestorePoint is where the log continued after its last restore. It is zero if there was none.
type RestorePoint struct {
	Time time.Time
	// Window is how long after a restore a client is assumed to have been running before it. The
	// broker cannot distinguish such a client from a new one.
	Window time.Duration
	Epoch  int32 // the first epoch after the restore
	// Offset returns a partition's first offset after the restore. It is 0 in a newer partition.
	Offset func(logstore.Shard) int64
}

// IsRecent reports whether clients from before the restore are still expected to reconnect.
func (p RestorePoint) IsRecent(now time.Time) bool {
	return p.Epoch > 0 && p.Window > 0 && now.Before(p.Time.Add(p.Window))
}

// RestorePoint returns the point of the last restore, which happened at the given time.
func (e *Epochs) RestorePoint(at time.Time, window time.Duration) RestorePoint {
	if e == nil || e.restored == 0 {
		return RestorePoint{}
	}
	return RestorePoint{at, window, e.restored, func(sh logstore.Shard) int64 { return e.Of(sh).EndOf(e.restored-1, math.MaxInt64) }}
}

// NoteRestore begins a new epoch at the end of a restored log, so that consumers beyond that end
// detect the truncation. Nothing else may use the log meanwhile.
func NoteRestore(ctx context.Context, topics *topic.Catalog, now time.Time) error {
	e, err := load(topics.Store())
	if err == nil {
		err = e.endCurrent(ctx, topics)
	}
	if err != nil {
		return err
	}
	value := binary.AppendUvarint([]byte{valueVersion}, uint64(afterRestore(e.current, now)))
	backup := binary.AppendUvarint([]byte{valueVersion}, uint64(e.current))
	ops := []logstore.Op{logstore.Put(currentKey, value), logstore.Put(restoredKey, value), logstore.Put(backupKey, backup)}
	_, err = e.store.Commit(ctx, logstore.Txn{Do: ops})
	return err
}

// IsOfOtherRestore reports whether a client's epoch comes from a restore between the backup and
// this restore. The log does not know of that restore, so both restores continued after the same
// gap. A restore within restoreStep seconds of the backup's own last restore is not recognized.
func (e *Epochs) IsOfOtherRestore(epoch int32) bool {
	if e == nil || epoch < restoreStep || epoch >= e.restored {
		return false
	}
	_, isKnown := e.store.Get(backupKey)
	backup, err := read(e.store, backupKey)
	return isKnown && err == nil && epoch-backup >= restoreStep
}

// afterRestore returns an epoch above all that clients may have seen, because they ignore metadata
// with a lower one. The log has forgotten the restarts and restores since its backup, but the clock
// has not gone back. A fixed step is used if the clock is obviously wrong.
func afterRestore(current int32, now time.Time) int32 {
	if seconds := now.Unix() - clockZero; seconds > int64(current) && seconds <= clockMax {
		return int32(seconds)
	}
	return current + restoreStep
}
