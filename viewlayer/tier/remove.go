package tier

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/pieces"
)

const (
	// deleteBatch is how many names S3 accepts in one request.
	deleteBatch = 1000
	// deletesAtOnce is the number of concurrent delete requests for stores that delete one object per
	// request.
	deletesAtOnce = 32
)

// removeAll deletes objects in batches, or one by one from the first batch that fails as a whole.
// A store may lack that request, or its policy may forbid it.
func (o *Owner) removeAll(ctx context.Context, names []string) (err error) {
	var refused []string
	for batch := range slices.Chunk(names, deleteBatch) {
		err := o.removeBatch(ctx, batch)
		if partial, is := errors.AsType[*bucket.PartialError](err); is {
			refused = append(refused, partial.Left...)
		} else if err != nil {
			break
		}
		names = names[len(batch):]
	}
	names = append(refused, names...)
	for len(names) > 0 && err == nil {
		names, err = o.removeEach(ctx, names)
	}
	return err
}

func (o *Owner) removeBatch(ctx context.Context, names []string) error {
	transfer := bucket.UntilStalled(ctx, pieces.StallLimit)
	defer transfer.End()
	return bucket.DeleteBatch(transfer, o.bucket, names)
}

// removeEach returns the objects whose deletion has failed while others succeeded, as happens when
// a store limits its request rate. It gives up if a deletion fails and no other has succeeded
// meanwhile.
func (o *Owner) removeEach(ctx context.Context, names []string) (left []string, err error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var mu sync.Mutex
	deleted := 0
	logstore.InParallel(nil, deletesAtOnce, len(names), func(i int) {
		if ctx.Err() != nil {
			return
		}
		mu.Lock()
		before := deleted
		mu.Unlock()
		err := remove(ctx, o.bucket, names[i])
		mu.Lock()
		defer mu.Unlock()
		switch {
		case err == nil:
			deleted++
		case deleted > before:
			left = append(left, names[i])
		default:
			fail(err)
		}
	})
	return left, context.Cause(ctx)
}
