package tier

import (
	"bytes"
	"cmp"
	"context"
	"fmt"

	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/pieces"
)

func trialsOf(cluster string) string { return cluster + "/trials/" }

// Try sends each kind of request that the broker needs, and returns the first failure. The owner
// writes a small object, reads a part of it, and deletes it. Each node has its own name for that
// object, so a bucket that refuses to delete keeps one for each node.
func (o *Owner) Try(ctx context.Context, node string, isOwner bool) error {
	// All requests share one limit, because an operator waits.
	ctx, cancel := context.WithTimeout(ctx, requestLimit)
	defer cancel()
	if err := o.trying.LockContext(ctx); err != nil {
		return fmt.Errorf("an earlier bucket test is still running: %w", err)
	}
	defer o.trying.Unlock()
	prefix := trialsOf(o.opts.Cluster)
	if err := o.bucket.List(ctx, prefix, func(bucket.Entry) error { return nil }); err != nil || !isOwner {
		return err
	}
	name, text := prefix+pieces.Digest([]byte(node))[:16], []byte(pieces.Digest(encode(o.opts.Now())))
	err := putSmall(ctx, o.bucket, name, text)
	if err == nil {
		part := make([]byte, len(text)/2)
		if _, err = o.bucket.Get(ctx, name, 1, part); err == nil && !bytes.HasPrefix(text[1:], part) {
			err = fmt.Errorf("%s: %w", name, pieces.ErrCorrupt)
		}
	}
	return cmp.Or(err, remove(ctx, o.bucket, name))
}
