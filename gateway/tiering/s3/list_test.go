package s3

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/bucketretry"
)

// pagedList answers with one name a page, and throttles the requests that isThrottled selects.
func pagedList(names []string, requests *atomic.Int64, isThrottled func(request int64) bool) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if isThrottled(requests.Add(1)) {
			http.Error(w, "<Error><Code>SlowDown</Code></Error>", http.StatusServiceUnavailable)
			return
		}
		after := cmp.Or(r.FormValue("continuation-token"), r.FormValue("start-after"))
		i := slices.Index(names, strings.TrimPrefix(after, "a/b/")) + 1
		fmt.Fprintf(w, "<ListBucketResult><IsTruncated>%t</IsTruncated><NextContinuationToken>%s</NextContinuationToken>"+
			"<Contents><Key>a/b/%[2]s</Key></Contents></ListBucketResult>", i+1 < len(names), names[i])
	}
}

func expectListed(t *testing.T, b *Bucket, want []string) {
	t.Helper()
	var got []string
	err := bucketretry.New(b, func(time.Duration) <-chan time.Time { return time.After(0) }).List(t.Context(), "", func(e bucket.Entry) error {
		got = append(got, e.Name)
		return nil
	})
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("listed %q with the error %v, want %q", got, err, want)
	}
}

func TestEachPageOfAListHasItsOwnAttempts(t *testing.T) {
	t.Parallel()
	names, requests := strings.Fields("a b c d e f g"), new(atomic.Int64)
	expectListed(t, servedBy(t, pagedList(names, requests, func(n int64) bool { return n%bucketretry.Attempts != 0 })), names)
	if got, want := requests.Load(), int64(len(names)*bucketretry.Attempts); got != want {
		t.Errorf("the list took %d requests, want %d", got, want)
	}
}

func TestAnUnsortedListSurvivesAThrottledPage(t *testing.T) {
	t.Parallel()
	names := strings.Fields("c a d b")
	for page := range int64(len(names)) {
		serve := pagedList(names, new(atomic.Int64), func(n int64) bool { return n == page+1 })
		b := servedBy(t, func(w http.ResponseWriter, r *http.Request) {
			if r.FormValue("start-after") != "" {
				t.Error("a directory bucket does not support start-after")
			}
			serve(w, r)
		})
		b.opts.Bucket = "records--zone--x-s3"
		expectListed(t, b, names)
	}
}
