package tier

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/polylog-broker/polylog/logstore/bucket"
)

const (
	// requestLimit is how long a request may take that moves few bytes.
	requestLimit = 10 * time.Second
	// transferLimit is how long a piece of a snapshot may take, or its list.
	transferLimit = 2 * time.Minute
	// listLimit is how long the list of all objects may take.
	listLimit = 15 * time.Minute
)

var errOtherBytes = errors.New("the bucket returns other bytes than were written")

func digest(p []byte) string {
	sum := sha256.Sum256(p)
	return hex.EncodeToString(sum[:])
}

// seal returns a line of JSON, and a line with its checksum.
func seal(v any) []byte {
	text := encode(v)
	return fmt.Appendf(nil, "%s\n%s\n", text, digest(text))
}

func unseal(p []byte, v any) error {
	text, sum, _ := bytes.Cut(p, []byte("\n"))
	if string(sum) != digest(text)+"\n" {
		return errOtherBytes
	}
	return json.Unmarshal(text, v)
}

func put(ctx context.Context, b bucket.Bucket, name string, data []byte, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return b.Put(ctx, name, data)
}

// get reads the beginning of an object into p, and returns the part of p that it has filled.
func get(ctx context.Context, b bucket.Bucket, name string, p []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, transferLimit)
	defer cancel()
	n, err := b.Get(ctx, name, 0, p)
	return p[:n], err
}

func remove(ctx context.Context, b bucket.Bucket, name string) error {
	ctx, cancel := context.WithTimeout(ctx, requestLimit)
	defer cancel()
	return b.Delete(ctx, name)
}

// list returns the sizes of the objects whose names begin with the prefix.
func list(ctx context.Context, b bucket.Bucket, prefix string) (map[string]int64, error) {
	ctx, cancel := context.WithTimeout(ctx, listLimit)
	defer cancel()
	sizes := map[string]int64{}
	err := b.List(ctx, prefix, func(e bucket.Entry) error {
		sizes[e.Name] = e.Size
		return nil
	})
	return sizes, err
}

// reach returns nil if the bucket answers. An operator's command calls it first, because lists and
// downloads would take minutes to find out that it does not.
func reach(ctx context.Context, b bucket.Bucket) error {
	ctx, cancel := context.WithTimeout(ctx, requestLimit)
	defer cancel()
	err := b.List(ctx, "none/", func(bucket.Entry) error { return nil })
	if failed, is := errors.AsType[*bucket.Error](err); is {
		return failed.Err // the request itself would tell the operator nothing
	}
	return err
}
