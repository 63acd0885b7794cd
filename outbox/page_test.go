package outbox_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/outbox"
	"github.com/polylog-broker/polylog/outbox/outboxhttp"
)

func TestThePageShowsTextAsTextAndSendsAgain(t *testing.T) {
	onEachDatabase(t, func(f *fixture) {
		const markup = `"><script>alert(1)</script>` + "\u202e\x1b"
		m := outbox.Message{ID: markup, Exchange: markup, Topic: markup, Key: markup,
			Headers: map[string]string{markup: markup}, Body: []byte(markup + "\xff" + strings.Repeat("x", 500))}
		f.publish(m, m, m, outbox.Message{Topic: "later", Delay: time.Hour})
		stop := f.relay(&scripted{answer: func(outbox.Message) error {
			return fmt.Errorf("%w: %s", outbox.ErrRefused, markup)
		}}, relayOptions{MaxAttempts: 1})
		f.await("all are given up", func() bool { return f.backlog().GivenUp == 3 })
		stop()

		handler := outboxhttp.Handler(f.box)
		ask := func(status int, method, query, form string, header ...string) string {
			f.Helper()
			r := httptest.NewRequest(method, "/admin/outbox"+query, strings.NewReader(form))
			r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
			if header != nil {
				r.Header.Set(header[0], header[1])
			}
			w := httptest.NewRecorder()
			if handler.ServeHTTP(w, r); w.Code != status {
				f.Fatalf("%s %s %s: got %d, want %d: %s", method, query, form, w.Code, status, w.Body)
			}
			return w.Body.String()
		}
		page := ask(http.StatusOK, "GET", "?limit=1", "")
		if strings.Count(page, `&lt;/script&gt;\u202e\x1b`) != 8 || strings.Contains(page, "<script") {
			f.Fatalf("the page does not show all eight texts as text:\n%s", page)
		}
		if !strings.Contains(page, "checks no login") {
			f.Error("the open page does not say that it is open")
		}
		open := handler
		handler = outboxhttp.Guarded(f.box, func(r *http.Request) bool { return r.Header.Get("User") == "ann" })
		ask(http.StatusForbidden, "GET", "", "")
		ask(http.StatusForbidden, "POST", "", "again=given_up", "User", "bob")
		if strings.Contains(ask(http.StatusOK, "GET", "", "", "User", "ann"), "checks no login") {
			f.Error("the guarded page says that it is open")
		}
		handler = open
		for _, state := range strings.Fields("waiting delayed failing held sent") {
			ask(http.StatusOK, "GET", "?state="+state, "")
		}

		again := fmt.Sprint("again=", f.list(outbox.GivenUp)[0].Seq)
		ask(http.StatusForbidden, "POST", "", again, "Sec-Fetch-Site", "cross-site")
		ask(http.StatusForbidden, "POST", "", again, "Origin", "https://other.example")
		ask(http.StatusOK, "GET", "?"+again, "")
		ask(http.StatusBadRequest, "GET", "?state=lost", "")
		ask(http.StatusBadRequest, "GET", "?limit=-1", "")
		ask(http.StatusBadRequest, "POST", "", "again=x")
		ask(http.StatusNotFound, "POST", "", "again=999")
		ask(http.StatusMethodNotAllowed, "DELETE", "", "")
		ask(http.StatusSeeOther, "POST", "", again, "Sec-Fetch-Site", "same-origin")

		var got struct {
			Backlog  outbox.Backlog
			Counters outbox.Counters
			Messages []struct{ ID string }
		}
		check(f, json.Unmarshal([]byte(ask(http.StatusOK, "GET", "?state=waiting&format=json", "")), &got))
		if got.Backlog.GivenUp != 2 || got.Counters.GivenUp != 3 || len(got.Messages) != 1 || got.Messages[0].ID != markup {
			f.Fatalf("the JSON is %+v", got)
		}
		equal(f, []string{ask(http.StatusOK, "POST", "?format=json", "again=given_up")}, `{"count":2}`+"\n")
	})
}
