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

type listStartKey struct{}

// WithListStart lets a bucket's List omit the names up to and including this one. A replica that
// keeps every snapshot can then be polled with one request. A bucket may ignore the hint.
func WithListStart(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, listStartKey{}, name)
}

func ListStart(ctx context.Context) (name string, isSet bool) {
	name, isSet = ctx.Value(listStartKey{}).(string)
	return name, isSet
}
