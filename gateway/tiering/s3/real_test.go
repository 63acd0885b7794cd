package s3

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/bucketretry"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// `make conformance` runs this test with Garage, and `make soak` with SeaweedFS too.
func TestRealS3MeetsTheContract(t *testing.T) {
	t.Parallel()
	if len(harness.S3Servers()) == 0 {
		seed.Soak(t)
		seed.Needs(t, "an S3 server", errors.New("the soak's part s3 starts them"))
	}
	for _, name := range harness.S3Servers() {
		t.Run(name, func(t *testing.T) {
			server := harness.StartS3(t, name)
			right := Options{Bucket: harness.S3Bucket, Region: harness.S3Region, AccessKey: harness.S3AccessKey, SecretKey: harness.S3SecretKey}
			with := func(change func(*Options)) *Bucket {
				o := right
				change(&o)
				return bucketAt(t, o, server.Endpoint)
			}
			if err := with(func(*Options) {}).Put(t.Context(), "a/b c+d-neighbour/x", []byte("x")); err != nil {
				t.Fatal(err)
			}
			buckettest.Contract(t, with(func(o *Options) { o.Prefix, o.Region = "a/b c+d", "" }))
			t.Run("long list", func(t *testing.T) { longList(t, with(func(o *Options) { o.Prefix = "long" })) })
			t.Run("batch", func(t *testing.T) { batch(t, with(func(o *Options) { o.Prefix = "batch c+d" })) })
			t.Run("changed upload", func(t *testing.T) { changedUpload(t, with) })

			const otherKey = "GK76543210fedcba9876543210"
			for _, c := range []struct {
				change func(*Options)
				cause  error
				words  string
			}{
				{func(o *Options) { o.AccessKey = otherKey }, bucket.ErrDenied, "tier.access_key"},
				{func(o *Options) { o.AccessKey, o.Region = otherKey, "" }, bucket.ErrDenied, "tier.access_key"},
				{func(o *Options) { o.SecretKey = testSecretKey }, bucket.ErrDenied, "tier.secret_key"},
				{func(o *Options) { o.Bucket, o.Region = "absent", "" }, bucket.ErrNoBucket, `no bucket "absent"`},
			} {
				for op, err := range buckettest.Requests(t.Context(), with(c.change), "name") {
					if expectError(t, op, err, c.cause, c.words); strings.Contains(fmt.Sprint(err), "GK") {
						t.Errorf("%v: %v has a key", op, err)
					}
				}
			}
		})
	}
}

// longList has more objects than a server lists in one answer.
func longList(t *testing.T, b *Bucket) {
	seed.Soak(t)
	const objects = 1010
	err := logstore.TryInParallel(nil, 8, objects, func(i int) error { return b.Put(t.Context(), fmt.Sprint("o/", i), []byte("x")) })
	if n := len(buckettest.Sizes(t, b, "o/")); err != nil || n != objects {
		t.Errorf("%d of %d objects are listed, after the error %v", n, objects, err)
	}
}

func batch(t *testing.T, b *Bucket) {
	for _, name := range []string{"o/1", "o/2", "o/kept"} {
		if err := b.Put(t.Context(), name, []byte("x")); err != nil {
			t.Fatal(err)
		}
	}
	err := b.DeleteBatch(t.Context(), []string{"o/1", "o/2"})
	if left := buckettest.Sizes(t, b, "o/"); err != nil || len(left) != 1 || left["o/kept"] != 1 {
		t.Errorf("%v is left, after the error %v", left, err)
	}
}

// garbling is a connection that changes one word on its way to the server.
type garbling struct{ net.Conn }

func (c garbling) Write(p []byte) (int, error) {
	return c.Conn.Write(bytes.ReplaceAll(p, []byte("as written"), []byte("as changed")))
}

// A pack is not read back, so only the store can notice that it has changed on its way.
func changedUpload(t *testing.T, with func(func(*Options)) *Bucket) {
	b := with(func(o *Options) {
		o.dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, address)
			return garbling{conn}, err
		}
	})
	if err := b.Put(t.Context(), "changed", []byte("as written")); err == nil || bucketretry.IsFinal(err) {
		t.Errorf("the upload ends with %v", err)
	}
}
