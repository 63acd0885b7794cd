package logstore

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// BucketError means that an object could not be written or read, or is not what the manifest says.
// The local log is sound, and no record counts as lost.
type BucketError struct {
	Object string
	Err    error
}

func (e *BucketError) Error() string {
	if text := e.Err.Error(); e.Object != "" && strings.Contains(text, e.Object) {
		// Do not repeat the long name.
		return "in the bucket: " + text
	}
	return fmt.Sprintf("object %s of the bucket: %v", e.Object, e.Err)
}

func (e *BucketError) Unwrap() error { return e.Err }

var (
	errNoBucket   = errors.New("this node has no bucket; set tier.url")
	errNotCached  = errors.New("the data has not been downloaded")
	errSlowBucket = errors.New("the bucket has not answered in time")
)

// NoBucketError means that a log has records in a bucket and was opened without one.
type NoBucketError struct {
	Dir     string
	Records int64
}

func (e *NoBucketError) Error() string {
	return fmt.Sprintf("%d records of the log in %s are in a bucket; set tier.url to that bucket", e.Records, e.Dir)
}

// ErrNotYet matches every *NotYetError.
var ErrNotYet = errors.New("the records are being downloaded")

// NotYetError is the answer to a read with Buffer.NoWait whose records are still in the bucket.
type NotYetError struct {
	// Ready is closed when the read is worth repeating.
	Ready <-chan struct{}

	object         string
	lacksFreeSpace bool // no download has begun
}

func (e *NotYetError) Error() string { return ErrNotYet.Error() }

// Is makes errors.Is(err, ErrNotYet) true.
func (e *NotYetError) Is(target error) bool { return target == ErrNotYet }

// Wait returns when Ready is closed, or with the context's error.
func (e *NotYetError) Wait(ctx context.Context) error {
	select {
	case <-e.Ready:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
