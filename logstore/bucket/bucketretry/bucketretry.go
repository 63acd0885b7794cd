// Package bucketretry is the retry policy for all bucket requests. It retries with increasing
// backoff, as the S3 documentation recommends, unless the error is permanent. All bucket requests
// are idempotent.
//
// It sets no deadline. Callers cancel the request's context to stop waiting.
package bucketretry

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/logstore/bucket"
)

// Attempts is the number of attempts when the store throttles requests. The pauses total over 2 s,
// because some stores allow one write per second for a name, and another node may use the next
// second.
const Attempts = 5

const firstPause = 50 * time.Millisecond

// policy says how often a request is tried. Each pause is four times the previous one.
type policy struct {
	ifThrottled, ifFailed int // numbers of attempts
	longestPause          time.Duration
}

var (
	// quick has fewer attempts after other failures, so that writers soon fall back if the store is
	// down.
	quick = policy{Attempts, 3, 1600 * time.Millisecond}
	// patient outlasts an outage of 20 s, so that it does not abort a job that takes hours.
	patient = policy{7, 7, 8 * time.Second}
)

// repeat calls request until it succeeds or has no attempts left, and returns the last error. A
// request that has advanced before it failed gets a full set of attempts for its remainder.
func (p policy) repeat(ctx context.Context, after func(time.Duration) <-chan time.Time, request func() (hasAdvanced bool, err error)) error {
	for attempt, pause := 1, firstPause; ; attempt, pause = attempt+1, min(4*pause, p.longestPause) {
		hasAdvanced, err := request()
		if hasAdvanced {
			attempt, pause = 1, firstPause
		}
		limit := p.ifFailed
		if errors.Is(err, bucket.ErrThrottled) {
			limit = p.ifThrottled
		}
		if err == nil || attempt >= limit || ctx.Err() != nil || IsFinal(err) {
			return err
		}
		select {
		case <-after(pause + rand.N(pause/4)): // Jitter keeps requests that failed together from retrying together.
		case <-ctx.Done():
			return err
		}
	}
}

// Persist repeats a step of a long job, as a patient bucket repeats a request. The step may make
// several requests, with timeouts of its own.
func Persist(ctx context.Context, after func(time.Duration) <-chan time.Time, step func() error) error {
	return patient.repeat(ctx, after, func() (bool, error) { return false, step() })
}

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
	to          bucket.Bucket
	after       func(time.Duration) <-chan time.Time
	isPatient   bool
	hasAnswered atomic.Bool // a request has succeeded
}

// New returns a bucket that forwards its requests to b. It pauses with after, which is time.After
// outside of tests.
func New(b bucket.Bucket, after func(time.Duration) <-chan time.Time) *Bucket {
	return &Bucket{to: b, after: after}
}

// NewPatient is like New, for a long job such as a restore. It retries for longer once the store
// has answered, so that wrong settings are still reported quickly.
func NewPatient(b bucket.Bucket, after func(time.Duration) <-chan time.Time) *Bucket {
	return &Bucket{to: b, after: after, isPatient: true}
}

func (b *Bucket) resume(ctx context.Context, request func() (hasAdvanced bool, err error)) error {
	p := quick
	if b.isPatient && b.hasAnswered.Load() {
		p = patient
	}
	err := p.repeat(ctx, b.after, request)
	if err == nil {
		b.hasAnswered.Store(true)
	}
	return err
}

func (b *Bucket) repeat(ctx context.Context, request func() error) error {
	return b.resume(ctx, func() (bool, error) { return false, request() })
}

// Put implements bucket.Bucket.
func (b *Bucket) Put(ctx context.Context, name string, data []byte) error {
	return b.repeat(ctx, func() error { return b.to.Put(ctx, name, data) })
}

// Get implements bucket.Bucket.
func (b *Bucket) Get(ctx context.Context, name string, off int64, p []byte) (n int, err error) {
	err = b.repeat(ctx, func() (err error) {
		n, err = b.to.Get(ctx, name, off, p)
		return err
	})
	return n, err
}

// List implements bucket.Bucket. After a failure it continues behind the last entry. A bucket that
// cannot do that lists everything again, so List remembers the names that the callback has seen.
func (b *Bucket) List(ctx context.Context, prefix string, each func(bucket.Entry) error) error {
	var refused error
	seen, rest := map[string]struct{}{}, ctx
	err := b.resume(ctx, func() (hasAdvanced bool, err error) {
		last := ""
		err = b.to.List(rest, prefix, func(e bucket.Entry) error {
			if _, is := seen[e.Name]; is {
				return nil
			}
			seen[e.Name], last = struct{}{}, e.Name
			refused = each(e)
			return refused
		})
		if refused != nil {
			return false, nil
		}
		if last != "" {
			rest = bucket.WithListStart(ctx, last)
		}
		return last != "", err
	})
	return cmp.Or(refused, err)
}

// Delete implements bucket.Bucket.
func (b *Bucket) Delete(ctx context.Context, name string) error {
	return b.repeat(ctx, func() error { return b.to.Delete(ctx, name) })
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
	})
	if err != nil && len(left) < len(names) {
		return &bucket.PartialError{Left: left, Err: err}
	}
	return err
}

// Init forwards bucket.Init.
func (b *Bucket) Init(ctx context.Context) error {
	return b.repeat(ctx, func() error { return bucket.Init(ctx, b.to) })
}
