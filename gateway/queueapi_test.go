package gateway

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/gateway/queueapi"
)

// A program that imports package queueapi has only the view of queues.
func TestQueueAPIServesWithTheQueuesAlone(t *testing.T) {
	t.Parallel()
	b := launch(t, Options{Config: configure(t, nil)})
	q, err := b.views.topics.Create(t.Context(), aTopic("q"))
	if err != nil {
		t.Fatal(err)
	}
	appendRecord(t, b.store, q.Shards[0], time.Now())
	for target, want := range map[string]string{
		"peek?queue=q": `"body":"x"`, "resume?queue=q": `"paused":false`, "peek?queue=absent": "no topic or queue",
		"pause?queue=q&dry_run": "not a parameter", "../topic/delete?topic=q": "unknown operation; expected one of",
	} {
		w := httptest.NewRecorder()
		queueapi.Serve(b.views.queues, w, httptest.NewRequest(http.MethodPost, "/queue/"+target, nil))
		if !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s answers %d %s, want %s", target, w.Code, w.Body, want)
		}
	}
}
