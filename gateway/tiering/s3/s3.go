// Package s3 implements bucket.Bucket for S3-compatible object stores.
//
// It requires only four universally supported operations: PutObject, ranged GetObject,
// ListObjectsV2 and DeleteObject. It uses DeleteObjects if available, and never uses multipart
// uploads or conditional writes.
package s3

import (
	"cmp"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/polylog-broker/polylog/logstore/bucket"
)

// smallUpload is the size up to which a body fits into the buffers of a connection.
const smallUpload = 64 << 10

// Options say where the bucket is, and how to sign requests.
type Options struct {
	Endpoint *url.URL // http or https, and a host
	Region   string   // if empty, the server is asked
	Bucket   string
	Prefix   string // without a slash at either end; it may be empty

	// Addressing is "path", or "virtual" for the bucket's name in front of the endpoint's host. Any
	// other value chooses based on the endpoint.
	Addressing string

	AccessKey, SecretKey string
	// Instance takes the credentials from the machine, container or pod, in place of the keys.
	Instance bool
	Logger   *slog.Logger // is told if their refresh fails; required with Instance

	dial func(ctx context.Context, network, address string) (net.Conn, error) // for tests
}

// Bucket implements bucket.Bucket. Its callers retry failed requests.
type Bucket struct {
	core   minio.Core
	opts   Options
	prefix string // empty, or with a slash at its end

	versioned atomic.Bool
}

// New returns the bucket. It makes no request.
func New(o Options) (*Bucket, error) {
	secure := o.Endpoint.Scheme == "https"
	transport, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, err
	}
	transport.MaxIdleConnsPerHost = 64 // readers download several blocks at a time
	transport.ExpectContinueTimeout = time.Second
	if o.dial != nil {
		transport.Proxy, transport.DialContext = nil, o.dial
	}
	keys := credentials.NewStaticV4(o.AccessKey, o.SecretKey, "")
	if o.Instance {
		keys = credentials.New(newInstanceKeys(o.Logger))
	}
	b := &Bucket{opts: o}
	client, err := minio.New(o.Endpoint.Host, &minio.Options{
		Creds: keys, Secure: secure, Transport: askingFirst{notingMarkers{transport, &b.versioned}}, Region: o.Region, MaxRetries: 1,
		BucketLookup: map[string]minio.BucketLookupType{"path": minio.BucketLookupPath, "virtual": minio.BucketLookupDNS}[o.Addressing],
	})
	if err != nil {
		return nil, err
	}
	// Amazon's requests would otherwise go to another host than the one that the operator has named.
	client.SetS3EnableDualstack(strings.Contains(o.Endpoint.Host, ".dualstack."))
	b.core = minio.Core{Client: client}
	if o.Prefix != "" {
		b.prefix = o.Prefix + "/"
	}
	return b, nil
}

// askingFirst is a transport that lets the server reject an upload before its body is sent. It does
// so if the request's context has this type as a key.
type askingFirst struct{ next http.RoundTripper }

func (t askingFirst) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method == http.MethodPut && r.Context().Value(askingFirst{}) != nil {
		r = r.Clone(r.Context())
		r.Header.Set("Expect", "100-continue")
	}
	return t.next.RoundTrip(r)
}

// notingMarkers is a transport that records whether a deletion left a delete marker in front of a
// retained version. An upload's version id would not show that, because Garage returns one but
// keeps no versions.
type notingMarkers struct {
	next      http.RoundTripper
	versioned *atomic.Bool
}

func (t notingMarkers) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := t.next.RoundTrip(r)
	if err == nil && r.Method == http.MethodDelete && res.StatusCode < http.StatusMultipleChoices {
		t.versioned.Store(res.Header.Get("X-Amz-Delete-Marker") == "true" && res.Header.Get("X-Amz-Version-Id") != "null")
	}
	return res, err
}

// request checks the name, runs do, and translates its error.
func (b *Bucket) request(ctx context.Context, op, name string, invalid error, do func() error) error {
	err := invalid
	if err == nil {
		if err = ctx.Err(); err == nil {
			err = do()
		}
		if err != nil {
			err = b.explain(ctx, op, err)
		}
	}
	if err != nil {
		return &bucket.Error{Op: op, Name: name, Err: err}
	}
	return nil
}

// Put implements bucket.Bucket.
func (b *Bucket) Put(ctx context.Context, name string, data []byte) error {
	return b.request(ctx, "put", name, bucket.CheckName(name), func() error {
		// Sign the whole body, which is the oldest method and the only one that all stores support. Some
		// stores do not verify the body against the signature, but all verify Content-MD5.
		signed, checked := sha256.Sum256(data), md5.Sum(data)
		send := func(ctx context.Context) error {
			body := &loan{ctx: ctx, data: data}
			defer body.end()
			_, err := b.core.PutObject(ctx, b.opts.Bucket, b.prefix+name, body, int64(len(data)),
				base64.StdEncoding.EncodeToString(checked[:]), hex.EncodeToString(signed[:]),
				// The option only turns off the signing of chunks.
				minio.PutObjectOptions{DisableContentSha256: true, ContentType: "application/octet-stream"})
			return err
		}
		err := send(ctx)
		// A server closes the connection when it rejects a large upload, so the sender does not see the
		// reason. Always asking first would cost a round trip, or a second if the server does not
		// respond.
		if err != nil && len(data) > smallUpload && ctx.Err() == nil && !errors.As(err, new(minio.ErrorResponse)) {
			err = send(context.WithValue(ctx, askingFirst{}, true))
		}
		return err
	})
}

// KeepsVersions reports whether the last deletion has only hidden its object.
func (b *Bucket) KeepsVersions() bool { return b.versioned.Load() }

// loan reads the caller's memory until end is called. An HTTP transport may keep reading a
// request's body after the response has arrived.
type loan struct {
	ctx   context.Context
	mu    sync.Mutex
	data  []byte
	ended bool
}

func (l *loan) Read(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case len(l.data) == 0:
		return 0, io.EOF
	case l.ended:
		return 0, io.ErrClosedPipe
	}
	n := copy(p, l.data)
	l.data = l.data[n:]
	bucket.Moved(l.ctx)
	return n, nil
}

func (l *loan) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = true
}

// Get implements bucket.Bucket.
func (b *Bucket) Get(ctx context.Context, name string, off int64, p []byte) (n int, err error) {
	err = b.request(ctx, "get", name, bucket.CheckName(name), func() error {
		var o minio.GetObjectOptions
		asked := int64(max(len(p), 1)) // a range cannot be empty
		if err := o.SetRange(off, off+asked-1); err != nil {
			return err
		}
		body, _, header, err := b.core.GetObject(ctx, b.opts.Bucket, b.prefix+name, o)
		if minio.ToErrorResponse(err).StatusCode == http.StatusRequestedRangeNotSatisfiable {
			return nil // the object ends before off
		}
		if err != nil {
			return err
		}
		defer body.Close() // it was only read
		if sent := header.Get("Content-Range"); (off > 0 || sent != "") && !strings.HasPrefix(sent, fmt.Sprintf("bytes %d-", off)) {
			return fmt.Errorf("requested a range starting at byte %d, but the server returned a different range", off)
		}
		n, err = fill(ctx, p, body)
		return err
	})
	if err != nil {
		return 0, err
	}
	return n, nil
}

// fill reads a response until p is full or the response ends. Unlike io.ReadFull, it distinguishes
// a short object from a broken connection.
func fill(ctx context.Context, p []byte, body io.Reader) (n int, err error) {
	for n < len(p) && err == nil {
		var more int
		more, err = body.Read(p[n:])
		n += more
		if more > 0 {
			bucket.Moved(ctx)
		}
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return n, err
}

// List implements bucket.Bucket. It leaves out the names that no object of a broker can have.
func (b *Bucket) List(ctx context.Context, prefix string, each func(bucket.Entry) error) error {
	var refused error
	err := b.request(ctx, "list", prefix, bucket.CheckPrefix(prefix), func() error {
		o := minio.ListObjectsOptions{Prefix: b.prefix + prefix, Recursive: true, FetchOwner: new(false)}
		// The directory buckets of S3 Express are unsorted, and do not support StartAfter.
		if start, isSet := bucket.ListStart(ctx); isSet && !strings.HasSuffix(b.opts.Bucket, "--x-s3") {
			o.StartAfter = b.prefix + start
		}
		for info := range b.core.ListObjectsIter(ctx, b.opts.Bucket, o) {
			if info.Err != nil {
				return info.Err
			}
			bucket.Moved(ctx)
			name, ours := strings.CutPrefix(info.Key, b.prefix)
			if !ours || !strings.HasPrefix(name, prefix) || bucket.CheckName(name) != nil {
				continue
			}
			if refused = each(bucket.Entry{Name: name, Size: info.Size}); refused != nil {
				return nil
			}
		}
		return ctx.Err() // minio-go ends a list silently when the context ends
	})
	if refused != nil {
		return refused
	}
	return err
}

// Delete implements bucket.Bucket.
func (b *Bucket) Delete(ctx context.Context, name string) error {
	return b.request(ctx, "delete", name, bucket.CheckName(name), func() error {
		err := b.core.RemoveObject(ctx, b.opts.Bucket, b.prefix+name, minio.RemoveObjectOptions{})
		if minio.ToErrorResponse(err).Code == minio.NoSuchKey {
			return nil
		}
		return err
	})
}

// DeleteBatch supports bucket.DeleteBatch. It succeeds only if the server confirms the deletion of
// each object.
func (b *Bucket) DeleteBatch(ctx context.Context, names []string) error {
	var invalid error
	objects, left := make([]minio.ObjectInfo, len(names)), map[string]bool{}
	for i, name := range names {
		invalid = cmp.Or(invalid, bucket.CheckName(name))
		objects[i].Key, left[b.prefix+name] = b.prefix+name, true
	}
	asked := len(left)
	err := b.request(ctx, "delete", fmt.Sprint(len(names), " objects"), invalid, func() error {
		results, err := b.core.RemoveObjectsWithIter(ctx, b.opts.Bucket, slices.Values(objects), minio.RemoveObjectsOptions{})
		if err != nil {
			return err
		}
		for r := range results {
			err = cmp.Or(err, r.Err)
			if r.Err == nil {
				bucket.Moved(ctx)
				delete(left, r.ObjectName)
			}
		}
		if err == nil && len(left) > 0 {
			return fmt.Errorf("the server has not confirmed %d deletions", len(left))
		}
		return err
	})
	if err == nil || len(left) == asked {
		return err
	}
	isGone := func(name string) bool { return !left[b.prefix+name] }
	return &bucket.PartialError{Left: slices.DeleteFunc(slices.Clone(names), isGone), Err: err}
}
