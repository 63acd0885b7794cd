package tier

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/pieces"
)

// requestLimit is the timeout for requests that transfer few bytes.
const requestLimit = 10 * time.Second

// seal returns a line of JSON, and a line with its checksum.
func seal(v any) []byte {
	text := encode(v)
	return fmt.Appendf(nil, "%s\n%s\n", text, pieces.Digest(text))
}

func unseal(p []byte, v any) error {
	text, sum, _ := bytes.Cut(p, []byte("\n"))
	if string(sum) != pieces.Digest(text)+"\n" {
		return pieces.ErrCorrupt
	}
	return json.Unmarshal(text, v)
}

func put(ctx context.Context, b bucket.Bucket, name string, data []byte) error {
	transfer := bucket.UntilStalled(ctx, pieces.StallLimit)
	defer transfer.End()
	return b.Put(transfer, name, data)
}

// putSmall is like put for a small object, and fails sooner if the bucket hangs.
func putSmall(ctx context.Context, b bucket.Bucket, name string, data []byte) error {
	ctx, cancel := context.WithTimeout(ctx, requestLimit)
	defer cancel()
	return b.Put(ctx, name, data)
}

func remove(ctx context.Context, b bucket.Bucket, name string) error {
	ctx, cancel := context.WithTimeout(ctx, requestLimit)
	defer cancel()
	return b.Delete(ctx, name)
}

func eachListed(ctx context.Context, b bucket.Bucket, prefix string, f func(bucket.Entry) error) error {
	transfer := bucket.UntilStalled(ctx, pieces.StallLimit)
	defer transfer.End()
	return b.List(transfer, prefix, f)
}

// list returns the sizes of the objects whose names begin with the prefix.
func list(ctx context.Context, b bucket.Bucket, prefix string) (map[string]int64, error) {
	sizes := map[string]int64{}
	err := eachListed(ctx, b, prefix, func(e bucket.Entry) error {
		sizes[e.Name] = e.Size
		return nil
	})
	return sizes, err
}
