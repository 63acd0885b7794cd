// Package outboxhttp lists an outbox's pending, failing and abandoned messages, and lets an
// operator resend or abandon them.
package outboxhttp

import (
	"bytes"
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"html/template"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/outbox"
)

// Outbox is the part of an [outbox.Outbox] that the handler uses.
type Outbox interface {
	Backlog(ctx context.Context) (outbox.Backlog, error)
	Counters() outbox.Counters
	List(ctx context.Context, state outbox.State, limit int) ([]outbox.Entry, error)
	SendAgain(ctx context.Context, seq int64) error
	SendGivenUpAgain(ctx context.Context) (int64, error)
}

// giver is the further method of an [outbox.Outbox] that the handler uses if its Outbox has it.
type giver interface {
	GiveUp(ctx context.Context, seq int64) error
}

// Handler is [Guarded] for everybody. Its page says that it checks no login.
func Handler(box Outbox) http.Handler { return Guarded(box, nil) }

// Guarded returns a handler that works under any path. It shows the beginnings of message bodies,
// so it answers 403 unless allow returns true. It also refuses writes that a browser makes for
// another origin.
//
//	GET  ?state=failing&limit=100   the page; with &format=json the same as JSON
//	POST again=17                   sends the message with this number again
//	POST again=given_up             sends all given-up messages again
//	POST give_up=17                 gives the failing message with this number up
//
// A POST redirects to the page, or with ?format=json answers {"count": N}.
func Guarded(box Outbox, allow func(*http.Request) bool) http.Handler {
	return http.NewCrossOriginProtection().Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy",
			"default-src 'none'; style-src 'unsafe-inline'; form-action 'self'; frame-ancestors 'none'")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Cache-Control", "no-store")
		if allow != nil && !allow(r) {
			http.Error(w, "you may not use the outbox's page", http.StatusForbidden)
			return
		}
		switch r.Method {
		case http.MethodGet, http.MethodHead:
			show(box, w, r, allow == nil)
		case http.MethodPost:
			change(box, w, r)
		default:
			h.Set("Allow", "GET, HEAD, POST")
			http.Error(w, "only GET and POST are supported", http.StatusMethodNotAllowed)
		}
	}))
}

// view is the content of the page, and its JSON.
type view struct {
	Backlog  outbox.Backlog  `json:"backlog"`
	Counters outbox.Counters `json:"counters"`
	State    outbox.State    `json:"state"`
	Messages []message       `json:"messages"`
	Limit    int             `json:"-"`
	GivesUp  bool            `json:"-"`
	IsOpen   bool            `json:"-"`
}

type message struct {
	Seq       int64             `json:"seq"`
	ID        string            `json:"id"`
	Exchange  string            `json:"exchange"`
	Topic     string            `json:"topic"`
	Key       string            `json:"key"`
	Headers   map[string]string `json:"headers"`
	BodyStart []byte            `json:"body_start"`
	BodySize  int64             `json:"body_size"`
	Attempts  int               `json:"attempts"`
	LastError string            `json:"last_error"`
	Created   time.Time         `json:"created"`
	Due       time.Time         `json:"due,omitzero"`
}

var states = []outbox.State{outbox.Waiting, outbox.Delayed, outbox.Failing, outbox.Held, outbox.GivenUp, outbox.Sent}

func show(box Outbox, w http.ResponseWriter, r *http.Request, isOpen bool) {
	query := r.URL.Query()
	v := view{State: outbox.State(query.Get("state")), Counters: box.Counters(), Messages: []message{}, IsOpen: isOpen}
	_, v.GivesUp = box.(giver)
	var err error
	if v.Limit, err = strconv.Atoi(cmp.Or(query.Get("limit"), "100")); err != nil || v.Limit < 0 || v.Limit > 1000 {
		http.Error(w, "limit must be a number from 0 to 1000", http.StatusBadRequest)
		return
	}
	if v.State != "" && !slices.Contains(states, v.State) {
		http.Error(w, "state must be waiting, delayed, failing, held, given_up or sent", http.StatusBadRequest)
		return
	}
	if v.Backlog, err = box.Backlog(r.Context()); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	v.State = cmp.Or(v.State, mostUrgent(v.Backlog))
	entries, err := box.List(r.Context(), v.State, v.Limit)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	for _, e := range entries {
		v.Messages = append(v.Messages, message{
			Seq: e.Seq, ID: e.ID, Exchange: e.Exchange, Topic: e.Topic, Key: e.Key, Headers: e.Headers,
			BodyStart: e.Body, BodySize: e.BodySize, Attempts: e.Attempts, LastError: e.LastError,
			Created: e.Created.UTC(), Due: e.Due.UTC(),
		})
	}
	if query.Get("format") == "json" {
		writeJSON(w, v)
		return
	}
	var html bytes.Buffer
	if err := page.Execute(&html, v); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Write(html.Bytes())
}

func mostUrgent(b outbox.Backlog) outbox.State {
	switch {
	case b.Failing > 0:
		return outbox.Failing
	case b.Held > 0:
		return outbox.Held
	case b.GivenUp > 0:
		return outbox.GivenUp
	}
	return outbox.Waiting
}

func change(box Outbox, w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, 1024)
	which := r.PostFormValue("again")
	count := int64(1)
	seq, err := strconv.ParseInt(which, 10, 64)
	giving, givesUp := box.(giver)
	switch {
	case givesUp && r.PostForm.Has("give_up"):
		if seq, err = strconv.ParseInt(r.PostForm.Get("give_up"), 10, 64); err != nil {
			http.Error(w, "the form field give_up must be a message's number", http.StatusBadRequest)
			return
		}
		err = giving.GiveUp(r.Context(), seq)
	case which == string(outbox.GivenUp):
		count, err = box.SendGivenUpAgain(r.Context())
	case err != nil:
		http.Error(w, "the form field again must be a message's number, or given_up", http.StatusBadRequest)
		return
	default:
		err = box.SendAgain(r.Context(), seq)
	}
	switch {
	case errors.Is(err, outbox.ErrNotFound):
		http.Error(w, err.Error(), http.StatusNotFound)
	case err != nil:
		http.Error(w, err.Error(), http.StatusInternalServerError)
	case r.URL.Query().Get("format") == "json":
		writeJSON(w, map[string]int64{"count": count})
	default:
		// A location without a path stays right behind http.StripPrefix and proxies.
		w.Header().Set("Location", "?state="+url.QueryEscape(r.URL.Query().Get("state")))
		w.WriteHeader(http.StatusSeeOther)
	}
}

func writeJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	json.NewEncoder(w).Encode(v)
}

//go:embed page.html
var pageText string

var page = template.Must(template.New("page").Funcs(template.FuncMap{
	"text":  visible,
	"bytes": func(b []byte) string { return visible(string(b)) },
	"time":  func(t time.Time) string { return t.Format(time.DateTime) },
	"round": func(d time.Duration) time.Duration { return d.Round(100 * time.Millisecond) },
}).Parse(pageText))

// visible writes control characters, direction marks and bytes that are not UTF-8 as Go escapes.
// The template escapes the HTML.
func visible(s string) string {
	quoted := strconv.QuoteToGraphic(s)
	return strings.NewReplacer(`\\`, `\`, `\"`, `"`).Replace(quoted[1 : len(quoted)-1])
}
