package s3

import (
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
)

// These tests have servers that misbehave. Those with real servers are in real_test.go.

const testAccessKey, testSecretKey = "the-access-key", "the/secret+key"

func bucketAt(t *testing.T, o Options, endpoint string) *Bucket {
	t.Helper()
	var err error
	if o.Endpoint, err = url.Parse(endpoint); err != nil {
		t.Fatal(err)
	}
	b, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func servedBy(t *testing.T, serve http.HandlerFunc) *Bucket {
	server := httptest.NewServer(serve)
	t.Cleanup(server.Close)
	return bucketAt(t, Options{Region: "here", Bucket: "records", Prefix: "a/b", AccessKey: testAccessKey, SecretKey: testSecretKey}, server.URL)
}

func expectError(t *testing.T, what any, err, cause error, words string) {
	t.Helper()
	switch {
	case !errors.As(err, new(*bucket.Error)) || cause != nil && !errors.Is(err, cause) || !strings.Contains(err.Error(), words):
		t.Errorf("%v: %v, want %v with %q", what, err, cause, words)
	case errors.Is(err, bucket.ErrNotFound):
		t.Errorf("%v: %v says that an object is lost", what, err)
	case strings.Contains(err.Error(), testAccessKey) || strings.Contains(err.Error(), testSecretKey) || strings.Contains(err.Error(), "\n"):
		t.Errorf("%v: %q has a key or several lines", what, err)
	}
}

func TestRefusalsNameTheirCause(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		status int
		code   string
		cause  error
		words  string
	}{
		{403, "InvalidAccessKeyId", bucket.ErrDenied, "tier.access_key"},
		{403, "SignatureDoesNotMatch", bucket.ErrDenied, "tier.secret_key"},
		{403, "RequestTimeTooSkewed", bucket.ErrDenied, "clock"},
		{400, "AuthorizationHeaderMalformed", bucket.ErrDenied, "tier.region"},
		{404, "NoSuchBucket", bucket.ErrNoBucket, `no bucket "records"`},
		{503, "SlowDown", bucket.ErrThrottled, "SlowDown"},
		{429, "", bucket.ErrThrottled, "429"},
		{403, "PathStyleDomainForbidden", bucket.ErrDenied, "tier.addressing"},
		{502, "", nil, "502"},
	} {
		t.Run(fmt.Sprint(c.status, c.code), func(t *testing.T) {
			t.Parallel()
			b := servedBy(t, func(w http.ResponseWriter, r *http.Request) {
				io.Copy(io.Discard, r.Body)
				w.WriteHeader(c.status)
				text := "with " + testAccessKey + "\nand " + testSecretKey
				if c.code != "" {
					text = "<Error><Code>" + c.code + "</Code><Message>" + text + "</Message></Error>"
				}
				io.WriteString(w, text)
			})
			for op, err := range buckettest.Requests(t.Context(), b, "name") {
				expectError(t, op, err, c.cause, c.words)
			}
		})
	}
}

func TestRequestsToAServerThatHangsEnd(t *testing.T) {
	t.Parallel()
	over := make(chan struct{})
	defer close(over)
	b := servedBy(t, func(http.ResponseWriter, *http.Request) { <-over })
	for op, request := range map[string]func(context.Context) error{
		"put":    func(ctx context.Context) error { return b.Put(ctx, "name", make([]byte, 8<<20)) },
		"delete": func(ctx context.Context) error { return b.Delete(ctx, "name") },
		"list":   func(ctx context.Context) error { return b.List(ctx, "", nil) },
		"get": func(ctx context.Context) error {
			_, err := b.Get(ctx, "name", 0, make([]byte, 1))
			return err
		},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		expectError(t, op, request(ctx), context.DeadlineExceeded, "has not answered in time")
		cancel()
	}
}

func TestWrongAnswersAreNotTakenForTheObject(t *testing.T) {
	t.Parallel()
	for words, header := range map[string][2]string{
		"returned a different range": {"Content-Length", "5"}, // the server ignores the range
		"unexpected EOF":             {"Content-Range", "bytes 2-11/20"},
	} {
		b := servedBy(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/records/a/b/name" {
				t.Errorf("the request is for %s", r.URL.Path)
			}
			w.Header().Set("Last-Modified", time.Unix(1, 0).UTC().Format(http.TimeFormat))
			w.Header().Set("Content-Length", "10")
			w.Header().Set(header[0], header[1])
			io.WriteString(w, "12345")
		})
		_, err := b.Get(t.Context(), "name", 2, make([]byte, 10))
		expectError(t, "get", err, nil, words)
	}
}

func TestAListThatIsCutOffFails(t *testing.T) {
	t.Parallel()
	b := servedBy(t, func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>more</NextContinuationToken>
			<Contents><Key>a/b/folder/</Key></Contents><Contents><Key>a/b/first</Key><Size>3</Size></Contents></ListBucketResult>`)
	})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := b.List(ctx, "", func(e bucket.Entry) error {
		if cancel(); e != (bucket.Entry{Name: "first", Size: 3}) {
			t.Errorf("the list has %+v", e)
		}
		return nil
	})
	expectError(t, "list", err, context.Canceled, "")
}

func TestAListBeginsAfterTheNameThatTheCallerHas(t *testing.T) {
	t.Parallel()
	b := servedBy(t, func(w http.ResponseWriter, r *http.Request) {
		if start := r.URL.Query().Get("start-after"); start != "a/b/snapshots/7" {
			t.Errorf("the list starts after %q", start)
		}
		io.WriteString(w, `<ListBucketResult></ListBucketResult>`)
	})
	if err := b.List(bucket.WithListStart(t.Context(), "snapshots/7"), "snapshots/", func(bucket.Entry) error { return nil }); err != nil {
		t.Error(err)
	}
}

func TestAServerThatIsNoS3IsNamed(t *testing.T) {
	t.Parallel()
	expectError(t, "put", servedBy(t, http.NotFound).Put(t.Context(), "name", nil), nil, "tier.endpoint")
}

func TestAnUnknownAuthorityNamesTheVariable(t *testing.T) {
	t.Parallel()
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()
	b := bucketAt(t, Options{Region: "here", Bucket: "records", AccessKey: testAccessKey, SecretKey: testSecretKey}, server.URL)
	expectError(t, "put", b.Put(t.Context(), "name", nil), nil, "SSL_CERT_FILE")
}

func TestALargeUploadLearnsWhyItIsRefused(t *testing.T) {
	t.Parallel()
	b := servedBy(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Expect") == "" {
			panic(http.ErrAbortHandler) // a client that is busy sending sees only a broken connection
		}
		io.Copy(io.Discard, r.Body) // on a stalled machine the client does not wait for the answer
		w.WriteHeader(http.StatusForbidden)
	})
	expectError(t, "put", b.Put(t.Context(), "name", make([]byte, 1<<20)), bucket.ErrDenied, "may read, write")
}

func TestAnUploadHasAChecksumAndWaitsForNoInvitation(t *testing.T) {
	t.Parallel()
	b := servedBy(t, func(_ http.ResponseWriter, r *http.Request) {
		sum := md5.New()
		io.Copy(sum, r.Body)
		if r.Header.Get("Content-MD5") != base64.StdEncoding.EncodeToString(sum.Sum(nil)) || r.Header.Get("Expect") != "" {
			t.Errorf("the request has the headers %v", r.Header)
		}
	})
	if err := b.Put(t.Context(), "name", make([]byte, 1<<20)); err != nil {
		t.Fatal(err)
	}
}

func TestABatchIsDeletedOnlyIfTheServerSaysSo(t *testing.T) {
	t.Parallel()
	deleteTwo := func(status int, results string) error {
		return servedBy(t, func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			io.WriteString(w, "<DeleteResult><Deleted><Key>a/b/one</Key></Deleted>"+results+"</DeleteResult>")
		}).DeleteBatch(t.Context(), []string{"one", "two"})
	}
	if err := deleteTwo(200, "<Deleted><Key>a/b/two</Key></Deleted>"); err != nil {
		t.Error(err)
	}
	expectError(t, "an omitted name", deleteTwo(200, ""), nil, "has not confirmed 1")
	expectError(t, "a refused name", deleteTwo(200, "<Error><Key>a/b/two</Key><Code>AccessDenied</Code></Error>"), nil, "AccessDenied")
	if partial, is := errors.AsType[*bucket.PartialError](deleteTwo(200, "")); !is || !slices.Equal(partial.Left, []string{"two"}) {
		t.Errorf("the error does not say which name is left: %#v", partial)
	}
	expectError(t, "an unknown request", deleteTwo(501, ""), errors.ErrUnsupported, "501")
}

func TestAFullBucketIsToldFromOtherRefusals(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		status        int
		code, message string
		cause         error
	}{
		{403, "QuotaExceeded", "", bucket.ErrFull},
		{403, "AccessDenied", "the quota of this bucket is reached", bucket.ErrFull},
		{507, "Other", "", bucket.ErrFull},
		{429, "TooManyRequests", "the quota of requests is used up", bucket.ErrThrottled},
		{403, "AccessDenied", "no right to write to quotas", bucket.ErrDenied},
	} {
		b := servedBy(t, func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(c.status)
			fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>", c.code, c.message)
		})
		b.opts.Bucket = "quotas"
		expectError(t, c, b.Put(t.Context(), "name", nil), c.cause, "")
	}
}

func TestTheBucketIsNamedInTheHostOrInThePath(t *testing.T) {
	t.Parallel()
	asked := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { asked <- r.Host + r.URL.Path }))
	defer server.Close()
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, server.Listener.Addr().String())
	}
	for addressing, want := range map[string]string{
		"auto": "store.invalid/records/name", "path": "store.invalid/records/name", "virtual": "records.store.invalid/name",
	} {
		o := Options{Region: "here", Bucket: "records", AccessKey: testAccessKey, SecretKey: testSecretKey, Addressing: addressing, dial: dial}
		if err := bucketAt(t, o, "http://store.invalid").Put(t.Context(), "name", nil); err != nil {
			t.Fatal(err)
		}
		if got := <-asked; got != want {
			t.Errorf("with %s, the request is for %s", addressing, got)
		}
	}
}

func TestVersionsAreNoticed(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		id, marker string
		want       bool
	}{{"", "", false}, {"null", "true", false}, {"v1", "", false}, {"v1", "true", true}} {
		b := servedBy(t, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("X-Amz-Version-Id", c.id)
			if r.Method == http.MethodDelete {
				w.Header().Set("X-Amz-Delete-Marker", c.marker)
				w.WriteHeader(http.StatusNoContent)
			}
		})
		if err := errors.Join(b.Put(t.Context(), "name", nil), b.Delete(t.Context(), "name")); err != nil || b.KeepsVersions() != c.want {
			t.Errorf("with the version %q and the marker %q: %v, %v", c.id, c.marker, b.KeepsVersions(), err)
		}
	}
}

func TestTransfersReportTheirProgress(t *testing.T) {
	t.Parallel()
	const size = 8 << 20 // more than a simulated socket buffers, so that the transfer takes time
	b := servedBy(t, func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		w.Header().Set("Last-Modified", time.Unix(1, 0).UTC().Format(http.TimeFormat))
		for i := 0; r.Method == http.MethodGet && i < 8; i++ {
			w.Write(make([]byte, size/8))
		}
	})
	for op, request := range map[string]func(context.Context) error{
		"put": func(ctx context.Context) error { return b.Put(ctx, "name", make([]byte, size)) },
		"get": func(ctx context.Context) error {
			_, err := b.Get(ctx, "name", 0, make([]byte, size))
			return err
		},
	} {
		transfer := bucket.UntilStalled(t.Context(), time.Hour)
		err := request(transfer)
		transfer.End()
		if moving, _ := transfer.Times(); err != nil || moving <= 0 {
			t.Errorf("%s has moved for %v: %v", op, moving, err)
		}
	}
}

func TestABucketInTheEndpointIsNamed(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusBadRequest)
		io.WriteString(w, "<Error><Code>InvalidRequest</Code><Message>no such operation</Message></Error>")
	}))
	defer server.Close()
	for what, dial := range map[string]func(context.Context, string, string) (net.Conn, error){
		"a refusal": func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, server.Listener.Addr().String())
		},
		"an unknown host": func(context.Context, string, string) (net.Conn, error) { return nil, &net.DNSError{IsNotFound: true} },
	} {
		o := Options{Region: "here", Bucket: "records", AccessKey: testAccessKey, SecretKey: testSecretKey, Addressing: "path", dial: dial}
		for host, isNamed := range map[string]bool{"records.store.invalid": true, "store.invalid": false} {
			err := bucketAt(t, o, "http://"+host).List(t.Context(), "", func(bucket.Entry) error { return nil })
			if err == nil || strings.Contains(err.Error(), "tier.endpoint omits the bucket name") != isNamed {
				t.Errorf("%s at %s: %v", what, host, err)
			}
		}
	}
}
