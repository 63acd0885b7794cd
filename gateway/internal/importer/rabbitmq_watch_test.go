package importer

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"
	"time"
)

func TestHeldMessagesAreCountedByTheQueuesAndAfterTheTransfers(t *testing.T) {
	t.Parallel()
	for _, isQuorum := range []bool{false, true} {
		// The import has moved messages, and the statistics show nothing of the one that is held.
		transferred, q := time.Now().Add(-2*countsLag), &rabbitQueue{vhost: "/", name: "jobs", isQuorum: isQuorum, moved: 4}
		if isQuorum {
			transferred = time.Now().Add(time.Second - countsLag)
		}
		source := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			held := 0
			if r.URL.Query().Get("enable_queue_totals") == "true" && time.Since(transferred) >= countsLag {
				held = 1
			}
			fmt.Fprintf(w, `[{"vhost": "/", "name": "jobs", "messages_unacknowledged": %d}]`, held)
		}))
		t.Cleanup(source.Close)
		r := RabbitMQ{Job: &Job{}, Management: &url.URL{Scheme: "http", Host: source.Listener.Addr().String()}, queues: []*rabbitQueue{q}}
		if err := r.leaveUnacknowledged(t.Context(), transferred); err != nil || !r.isLeft(q.object()) {
			t.Errorf("with isQuorum = %t, %q are left (%v)", isQuorum, r.Left(), err)
		}
	}
}
