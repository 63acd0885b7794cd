package partition

import (
	"errors"

	"github.com/polylog-broker/polylog/logstore"
)

// A record is remote while it is in the bucket and not in the cache. A reader that holds a lock, or
// that also serves other partitions, sets Reader.NoWait, does other work and retries later.

// IsRemote reports whether a read needs remote records that are being downloaded, or cannot be
// downloaded now. Such a read is retried later, and nothing is skipped.
func IsRemote(err error) bool {
	if err == nil {
		return false
	}
	_, failed := errors.AsType[*logstore.BucketError](err)
	return failed || errors.Is(err, logstore.ErrNotYet)
}

// Downloaded returns a channel that is closed when a remote read should be retried. It is nil if
// the bucket has failed, and the reader then uses its own timer.
func Downloaded(err error) <-chan struct{} {
	if notYet, is := errors.AsType[*logstore.NotYetError](err); is {
		return notYet.Ready
	}
	return nil
}

// RemoteReads tracks the remote reads that a pass over several partitions has skipped. The zero
// value is ready for use.
type RemoteReads struct {
	// Err is the error of the first download in progress, or else of the first that has failed.
	Err error
}

// Skips notes a remote read, and reports whether err is one.
func (c *RemoteReads) Skips(err error) bool {
	if !IsRemote(err) {
		return false
	}
	if c.Err == nil || Downloaded(c.Err) == nil && Downloaded(err) != nil {
		c.Err = err
	}
	return true
}
