// Package queueapi serves queue operations over HTTP: peek, redrive, replay, drop, pause, resume
// and move. It is a thin wrapper around the broker's HTTP API, kept for programs that import it.
package queueapi

import (
	"context"
	"net/http"
	"strings"

	"github.com/polylog-broker/polylog/gateway/internal/api"
	"github.com/polylog-broker/polylog/gateway/internal/api/polylog"
	"github.com/polylog-broker/polylog/gateway/internal/httpcall"
	"github.com/polylog-broker/polylog/gateway/internal/stats"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// Message is a ready message as an AMQP consumer would get it.
type Message polylog.Message

// Peeked is the answer to peek.
type Peeked struct {
	Messages []Message `json:"messages"`
	More     bool      `json:"more"` // further messages are ready
}

// Paused is the answer to pause and resume.
type Paused polylog.Paused

// Moved is the answer to move.
type Moved polylog.Moved

// Serve serves POST /queue/CALL, without checking permissions.
func Serve(queues *queue.View, w http.ResponseWriter, r *http.Request) {
	ServeFor(httpcall.Caller{}, queues, w, r)
}

// ServeFor is like Serve, but checks the caller's permissions.
func ServeFor(caller httpcall.Caller, queues *queue.View, w http.ResponseWriter, r *http.Request) {
	answer, err := Perform(r.Context(), caller, queues, strings.TrimPrefix(r.URL.Path, "/queue/"), httpcall.ParametersOf(r, nil, false))
	api.WriteCommand(w, answer, err)
}

// Perform runs the named call.
func Perform(ctx context.Context, caller httpcall.Caller, queues *queue.View, name string, p *httpcall.Parameters) (any, error) {
	answer, err := polylog.Perform(ctx, &stats.Stats{Broker: &api.Broker{Options: api.Options{Queues: queues}}}, caller, "/queue/"+name, p)
	switch a := answer.(type) {
	case polylog.Paused:
		return Paused(a), err
	case polylog.Moved:
		return Moved(a), err
	case polylog.Peeked:
		peeked := Peeked{make([]Message, len(a.Messages)), a.More}
		for i, m := range a.Messages {
			peeked.Messages[i] = Message(m)
		}
		return peeked, err
	}
	return answer, err
}
