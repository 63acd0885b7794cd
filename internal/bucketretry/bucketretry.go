// Package bucketretry is the retry policy for all bucket requests. It retries with increasing
// backoff, as the S3 documentation recommends, unless the error is permanent. All bucket requests
// are idempotent.
//
// It sets no deadline. Callers cancel the request's context to stop waiting.
package bucketretry

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/polylog-broker/polylog/logstore/bucket"
)

const (
	// Attempts is the number of attempts when the store throttles requests. The pauses total over 2 s,
	// because some stores allow one write per second for a name, and another node may use the next
	// second.
	Attempts = 5
	// attemptsAfterFailures is lower, so that writers quickly fall back if the store is down.
	attemptsAfterFailures = 3

	firstPause   = 50 * time.Millisecond
	longestPause = 1600 * time.Millisecond
)

// IsFinal reports whether the same request would get the same error again.
func IsFinal(err error) bool {
	for _, final := range []error{bucket.ErrNotFound, bucket.ErrNoBucket, bucket.ErrDenied, bucket.ErrFull, bucket.ErrName, errors.ErrUnsupported} {
		if errors.Is(err, final) {
			return true
		}
	}
	return false
}

// Bucket retries the requests to another bucket.
type Bucket struct {
	to    bucket.Bucket
	after func(time.Duration) <-chan time.Time
}

// New returns a bucket that forwards its requests to b. It pauses with after, which is time.After
// outside of tests.
func New(b bucket.Bucket, after func(time.Duration) <-chan time.Time) *Bucket {
	return &Bucket{b, after}
}

// repeat retries a request, and returns the last error. mayRepeat, if set, can forbid a retry.
func (b *Bucket) repeat(ctx context.Context, request func() error, mayRepeat func() bool) error {
	for attempt, pause := 1, firstPause; ; attempt, pause = attempt+1, min(4*pause, longestPause) {
		err, limit := request(), attemptsAfterFailures
		if errors.Is(err, bucket.ErrThrottled) {
			limit = Attempts
		}
		if err == nil || attempt >= limit || ctx.Err() != nil || IsFinal(err) || mayRepeat != nil && !mayRepeat() {
			return err
		}
		select {
		case <-b.after(pause + rand.N(pause/4)): // Jitter keeps requests that failed together from retrying together.
		case <-ctx.Done():
			return err
		}
	}
}

// Put implements bucket.Bucket.
func (b *Bucket) Put(ctx context.Context, name string, data []byte) error {
	return b.repeat(ctx, func() error { return b.to.Put(ctx, name, data) }, nil)
}

// Get implements bucket.Bucket.
func (b *Bucket) Get(ctx context.Context, name string, off int64, p []byte) (n int, err error) {
	err = b.repeat(ctx, func() (err error) {
		n, err = b.to.Get(ctx, name, off, p)
		return err
	}, nil)
	return n, err
}

// List implements bucket.Bucket. It does not retry after the first entry, because the callback
// would see duplicates.
func (b *Bucket) List(ctx context.Context, prefix string, each func(bucket.Entry) error) error {
	isEmpty := true
	return b.repeat(ctx, func() error {
		return b.to.List(ctx, prefix, func(e bucket.Entry) error {
			isEmpty = false
			return each(e)
		})
	}, func() bool { return isEmpty })
}

// Delete implements bucket.Bucket.
func (b *Bucket) Delete(ctx context.Context, name string) error {
	return b.repeat(ctx, func() error { return b.to.Delete(ctx, name) }, nil)
}

// DeleteBatch forwards bucket.DeleteBatch, and retries only the remaining names. The error is a
// *bucket.PartialError if some were deleted.
func (b *Bucket) DeleteBatch(ctx context.Context, names []string) error {
	left := names
	err := b.repeat(ctx, func() error {
		err := bucket.DeleteBatch(ctx, b.to, left)
		if partial, is := errors.AsType[*bucket.PartialError](err); is {
			left = partial.Left
		}
		return err
	}, nil)
	if err != nil && len(left) < len(names) {
		return &bucket.PartialError{Left: left, Err: err}
	}
	return err
}

// Init forwards bucket.Init.
func (b *Bucket) Init(ctx context.Context) error { return bucket.Init(ctx, b.to) }
