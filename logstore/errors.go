package logstore

import (
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/logstore/internal/closed"
)

// ErrClosed means that the store is closed, or closing.
var ErrClosed = closed.Err

// ErrReadOnly means that the store was opened for reading only.
var ErrReadOnly = errors.New("the store is open for reading only")

// LimitError means that a size or count exceeds one of the store's limits.
type LimitError struct {
	What     string
	Got, Max int
}

func (e *LimitError) Error() string {
	return fmt.Sprintf("%s: %d, allowed at most %d", e.What, e.Got, e.Max)
}

// InvalidError means that a call is invalid regardless of the store's state.
type InvalidError struct{ What string }

func (e *InvalidError) Error() string { return "invalid: " + e.What }

// DiskFullError means that a disk is full, or that its alarm is set. Nothing was changed. Reads
// continue, deletions are accepted while the reserve lasts, and other writes resume when there is
// free space.
type DiskFullError struct {
	Dir string
	Err error
}

func (e *DiskFullError) Error() string {
	return fmt.Sprintf("no room in %s (%v): free disk space or consume messages; writes resume automatically", e.Dir, e.Err)
}
func (e *DiskFullError) Unwrap() error { return e.Err }

// FailedError means that a write or sync of the log failed. The transactions of that write may or
// may not survive. Retrying a failed sync is unsafe, so the store refuses writes until reopened.
type FailedError struct {
	Op  string
	Err error
}

func (e *FailedError) Error() string {
	return fmt.Sprintf("the log failed (%s: %v): it accepts no more writes; check the disk, then restart", e.Op, e.Err)
}
func (e *FailedError) Unwrap() error { return e.Err }

// CorruptError means that bytes on disk are not what was written.
type CorruptError struct {
	File string
	Pos  int64
	What string
}

func (e *CorruptError) Error() string {
	return fmt.Sprintf("corrupt data in %s at position %d: %s", e.File, e.Pos, e.What)
}

// UnknownOutcomeError means that the caller stopped waiting for a transaction that may still take
// effect.
type UnknownOutcomeError struct{ Err error }

func (e *UnknownOutcomeError) Error() string {
	why := e.Err
	if unavailable, is := errors.AsType[*UnavailableError](why); is {
		why = unavailable.Err // UnavailableError's text would claim that nothing was changed
	}
	return "stopped waiting, the transaction may still take effect: " + why.Error()
}
func (e *UnknownOutcomeError) Unwrap() error { return e.Err }

// UnavailableError means that this node cannot write to its cluster, usually because quorum is
// lost. The transaction has no effect, and may be committed again later or on another node.
type UnavailableError struct{ Err error }

func (e *UnavailableError) Error() string {
	return fmt.Sprintf("the cluster cannot be written to (%v): nothing was changed; try again, or use another node", e.Err)
}
func (e *UnavailableError) Unwrap() error { return e.Err }

// SnapshotLostError means that the store removed a file that only a snapshot needed, because the
// disk was nearly full. The store itself is sound.
type SnapshotLostError struct{ File string }

func (e *SnapshotLostError) Error() string {
	return fmt.Sprintf("the snapshot's file %s was removed because the disk was nearly full; take another snapshot", e.File)
}

// UnfinishedRestoreError means that the directory holds an incomplete copy of another store.
type UnfinishedRestoreError struct{ Dir string }

func (e *UnfinishedRestoreError) Error() string {
	return fmt.Sprintf("%s holds an incomplete copy of another log; restore it again, or empty the directory", e.Dir)
}

// HoldsLogError means that the target directory of a copy already holds a log.
type HoldsLogError struct{ Dir string }

func (e *HoldsLogError) Error() string {
	return fmt.Sprintf("%s holds a log, which a restore would overwrite; use another directory, or remove that log first", e.Dir)
}

// ErrWatchLagged means that a watcher lagged and lost events; scan again and start a new watch.
var ErrWatchLagged = errors.New("the watcher fell too far behind")
