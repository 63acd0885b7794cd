package partition

import (
	"errors"

	"github.com/polylog-broker/polylog/logstore"
)

// A record is cold while it is in the bucket and not in the cache. A reader that holds a lock, or
// that serves other partitions too, sets Reader.NoWait, goes on with its other work and comes back.

// IsCold reports whether a read has failed only because its records are being downloaded, or cannot
// be downloaded now. Such a read is repeated later, and nothing is skipped.
func IsCold(err error) bool {
	if err == nil {
		return false
	}
	_, failed := errors.AsType[*logstore.BucketError](err)
	return failed || errors.Is(err, logstore.ErrNotYet)
}

// Downloaded returns a channel that is closed when a cold read is worth repeating. It is nil if the
// bucket has failed, and the reader then pauses by its own clock.
func Downloaded(err error) <-chan struct{} {
	if notYet, is := errors.AsType[*logstore.NotYetError](err); is {
		return notYet.Ready
	}
	return nil
}

// Cold remembers that a pass over several partitions has left some out. The zero value is ready.
type Cold struct {
	// Err is that of the first download that is under way, or else of the first that has failed.
	Err error
}

// Skips notes a cold read, and reports whether err is one.
func (c *Cold) Skips(err error) bool {
	if !IsCold(err) {
		return false
	}
	if c.Err == nil || Downloaded(c.Err) == nil && Downloaded(err) != nil {
		c.Err = err
	}
	return true
}
