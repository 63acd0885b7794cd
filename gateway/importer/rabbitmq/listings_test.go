package rabbitmq

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/polylog-broker/polylog/gateway/importer"
)

func TestAnExportWithoutQueuesIsCompletedFromTheLists(t *testing.T) {
	t.Parallel()
	var listings atomic.Int64
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch strings.TrimPrefix(r.URL.Path, "/api/") {
		case "definitions":
			io.WriteString(w, `{"queues":[],"exchanges":[{"vhost":"/","name":"events"}],"users":[{"name":"anonymous"}],
				"permissions":[{"user":"anonymous","vhost":"/"}]}`)
		case "queues": // one queue is exclusive, and one is different in each listing
			fmt.Fprintf(w, `[{"vhost":"/","name":"billing"},{"vhost":"/","name":"own","exclusive":true},{"vhost":"/","name":"brief%d"}]`, listings.Add(1))
		case "exchanges":
			io.WriteString(w, `[{"vhost":"/","name":""},{"vhost":"/","name":"events"}]`)
		case "bindings":
			io.WriteString(w, `[{"vhost":"/","source":"events","destination":"billing","destination_type":"queue"},
				{"vhost":"/","source":"events","destination":"own","destination_type":"queue"}]`)
		case "overview":
			io.WriteString(w, `{"object_totals":{"queues":5,"exchanges":2}}`)
		default:
			w.WriteHeader(http.StatusBadRequest)
		}
	}))
	defer api.Close()
	var warnings string
	r := &RabbitMQ{Job: &importer.Job{Warn: func(line string) { warnings += line }}, source: overview{HasNoStatistics: true, Totals: totals{5, 2}}}
	r.Management, _ = url.Parse(api.URL)
	file, err := r.readDefinitions(t.Context())
	if want := "vhosts 0, users 0, policies 0, exchanges 1, queues 1, bindings 1"; err != nil || file.counts() != want || len(file.entries("permissions")) > 0 {
		t.Fatalf("the definitions are %s (%v), want %s", file, err, want)
	}
	if left := fmt.Sprint(r.Left()); !strings.Contains(warnings, "enable_queue_totals") || !strings.Contains(left, "2 queues and 0 exchanges") {
		t.Errorf("the warnings are %q, and %s is left", warnings, left)
	}
	if err := r.askOnce(t.Context(), "consumers", new(any)); err == nil || !strings.Contains(err.Error(), "statistics are off") {
		t.Errorf("a route that needs statistics gives %v", err)
	}
}
