// Package bucket is where remote records are kept: named objects that are written whole, read in
// ranges, listed and deleted. Dir keeps them in a directory, and the gateway has a bucket for S3.
// Package buckettest has the contract that every bucket must meet, and a faulty bucket.
//
// No call has a deadline of its own. The caller sets one, or a limit on stalls (UntilStalled), and
// decides when to try again.
package bucket

import (
	"context"
	"errors"
	"strings"
)

// Bucket holds objects by name. A name is a path with slashes, without empty parts and without
// parts that begin with a dot. The methods may be called from any goroutine. They return soon after
// ctx ends, and do not use their arguments afterwards. Their errors are *Error.
type Bucket interface {
	// Put stores an object, or replaces it. The object is durable when Put returns nil. After an
	// error the name has the whole new object or what it had before, and the write may still arrive.
	Put(ctx context.Context, name string, data []byte) error
	// Get fills p from the position off of an object. It returns less than len(p) without an error
	// only where the object ends.
	Get(ctx context.Context, name string, off int64, p []byte) (n int, err error)
	// List calls each for the objects whose names begin with prefix, in any order. The prefix is
	// empty or ends with a slash. An error of each ends the list, and is returned as it is.
	List(ctx context.Context, prefix string, each func(Entry) error) error
	// Delete removes an object. It is no error if there is none.
	Delete(ctx context.Context, name string) error
}

// Entry is an object in a list.
type Entry struct {
	Name string
	Size int64
}

// The causes of an *Error that callers can tell apart with errors.Is.
var (
	ErrNotFound  = errors.New("the bucket has no such object")
	ErrNoBucket  = errors.New("the bucket is not there")
	ErrDenied    = errors.New("the bucket denies access")
	ErrThrottled = errors.New("the bucket asks for fewer requests")
	ErrFull      = errors.New("the bucket is full")
	ErrName      = errors.New("not a name of an object")
)

// Error is a request that failed. It never matches an error of the file system, so nobody takes it
// for a fault of the local disk.
type Error struct {
	Op   string // put, get, list, delete or init
	Name string // of the object, or the prefix of a list
	Err  error
}

func (e *Error) Error() string {
	return strings.TrimSpace(e.Op+" "+e.Name) + ": " + e.Err.Error()
}

func (e *Error) Unwrap() error { return e.Err }

// CheckName returns ErrName unless an object can have the name.
func CheckName(name string) error {
	for part := range strings.SplitSeq(name, "/") {
		if part == "" || part[0] == '.' {
			return ErrName
		}
	}
	return nil
}

// CheckPrefix returns ErrName unless List takes the prefix.
func CheckPrefix(prefix string) error {
	if prefix == "" {
		return nil
	}
	name, ok := strings.CutSuffix(prefix, "/")
	if !ok {
		return ErrName
	}
	return CheckName(name)
}

// Init prepares a bucket for its first use, if it needs that as a Dir does. A log that has used its
// bucket before must not call it: it would turn an unmounted directory into an empty bucket.
func Init(ctx context.Context, b Bucket) error {
	if i, ok := b.(interface{ Init(context.Context) error }); ok {
		return i.Init(ctx)
	}
	return nil
}

// DeleteBatch removes up to 1,000 objects with one request. After an error some may be left. The
// error is errors.ErrUnsupported if the bucket has no such request.
func DeleteBatch(ctx context.Context, b Bucket, names []string) error {
	if d, ok := b.(interface {
		DeleteBatch(context.Context, []string) error
	}); ok {
		return d.DeleteBatch(ctx, names)
	}
	return errors.ErrUnsupported
}

// PartialError says that a store has deleted some names of a batch, and refused the others.
type PartialError struct {
	Left []string
	Err  error // for the first of those
}

func (e *PartialError) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e *PartialError) Unwrap() error { return e.Err }
