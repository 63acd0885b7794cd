// Package bucket defines the object storage interface for remote records. Objects are written
// whole, read by range, listed and deleted. Dir implements it on a directory, and the gateway
// implements it for S3. Package buckettest provides a conformance test and fault injection.
//
// Calls have no built-in timeout or retry. The caller sets a deadline or a stall limit
// (UntilStalled).
package bucket

import (
	"context"
	"errors"
	"strings"
)

// Bucket is an object store. Object names are slash-separated paths whose elements are not empty
// and do not start with a dot. All methods are safe for concurrent use, return promptly when ctx
// ends, and do not retain their arguments. Errors have type *Error.
type Bucket interface {
	// Put atomically creates or replaces an object, which is durable when Put returns nil. After an
	// error, the write may or may not have happened, and may still take effect later.
	Put(ctx context.Context, name string, data []byte) error
	// Get reads into p from offset off of an object. A short read without an error means that the end
	// of the object was reached.
	Get(ctx context.Context, name string, off int64, p []byte) (n int, err error)
	// List calls each for every object under prefix, in no particular order. The prefix must be empty
	// or end with a slash. If the callback fails, List stops and returns that error unwrapped.
	List(ctx context.Context, prefix string, each func(Entry) error) error
	// Delete removes an object. Deleting a missing object is not an error.
	Delete(ctx context.Context, name string) error
}

type listStartKey struct{}

// WithListStart lets List omit the entries up to and including the one with this name. A listing
// can so be continued, or polled with one request. A bucket that does not list in a fixed order
// ignores the hint.
func WithListStart(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, listStartKey{}, name)
}

// ListStart returns the name that was given to WithListStart.
func ListStart(ctx context.Context) (name string, isSet bool) {
	name, isSet = ctx.Value(listStartKey{}).(string)
	return name, isSet
}

// Entry describes an object in a listing.
type Entry struct {
	Name string
	Size int64
}

// The causes of an *Error that callers can tell apart with errors.Is.
var (
	ErrNotFound  = errors.New("the bucket has no such object")
	ErrNoBucket  = errors.New("the bucket is not there")
	ErrDenied    = errors.New("the bucket denies access")
	ErrThrottled = errors.New("the bucket is throttling requests")
	ErrFull      = errors.New("the bucket is full")
	ErrName      = errors.New("invalid object name")
)

// Error describes a failed request. It never matches a file system error, so it cannot be mistaken
// for a local disk failure.
type Error struct {
	Op   string // put, get, list, delete or init
	Name string // the object name, or the prefix of a listing
	Err  error
}

func (e *Error) Error() string {
	return strings.TrimSpace(e.Op+" "+e.Name) + ": " + e.Err.Error()
}

func (e *Error) Unwrap() error { return e.Err }

// CheckName returns ErrName if name is not a valid object name.
func CheckName(name string) error {
	for part := range strings.SplitSeq(name, "/") {
		if part == "" || part[0] == '.' {
			return ErrName
		}
	}
	return nil
}

// CheckPrefix returns ErrName if prefix is not valid for List.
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

// Init prepares a bucket for first use, if the implementation requires it, as Dir does. Do not call
// it for a bucket that the log has used before, because it would turn an unmounted directory into
// an empty bucket.
func Init(ctx context.Context, b Bucket) error {
	if i, ok := b.(interface{ Init(context.Context) error }); ok {
		return i.Init(ctx)
	}
	return nil
}

// DeleteBatch removes up to 1,000 objects in one request. After an error, some may remain. It
// returns errors.ErrUnsupported if the bucket does not support batch deletion.
func DeleteBatch(ctx context.Context, b Bucket, names []string) error {
	if d, ok := b.(interface {
		DeleteBatch(context.Context, []string) error
	}); ok {
		return d.DeleteBatch(ctx, names)
	}
	return errors.ErrUnsupported
}

// PartialError means that the object store deleted only part of a batch.
type PartialError struct {
	Left []string
	Err  error // the error for the first object that was not deleted
}

func (e *PartialError) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e *PartialError) Unwrap() error { return e.Err }
