package tierops

import (
	"context"
	"errors"

	"github.com/polylog-broker/polylog/logstore/bucket"
)

// Patient returns a bucket that repeats failed downloads, so that one of them does not end a
// restore of hours.
func Patient(b bucket.Bucket) bucket.Bucket { return patient{b} }

type patient struct{ bucket.Bucket }

func (b patient) Get(ctx context.Context, name string, off int64, p []byte) (int, error) {
	for failures := 1; ; failures++ {
		n, err := b.Bucket.Get(ctx, name, off, p)
		if err == nil || errors.Is(err, bucket.ErrNotFound) || errors.Is(err, bucket.ErrDenied) || !pauseAfter(ctx, failures) {
			return n, err
		}
	}
}
