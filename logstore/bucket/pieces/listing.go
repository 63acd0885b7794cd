package pieces

import (
	"context"
	"errors"
	"time"

	"github.com/polylog-broker/polylog/logstore/bucket"
)

const reachLimit = 10 * time.Second

// Reach checks that the bucket responds. Commands call it first, because lists and downloads would
// take minutes to time out.
func Reach(ctx context.Context, b bucket.Bucket) error {
	ctx, cancel := context.WithTimeout(ctx, reachLimit)
	defer cancel()
	err := b.List(ctx, "none/", func(bucket.Entry) error { return nil })
	if failed, is := errors.AsType[*bucket.Error](err); is {
		return failed.Err // the request itself would tell the operator nothing
	}
	return err
}
