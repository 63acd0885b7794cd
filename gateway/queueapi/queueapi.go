// Package queueapi serves an operator's calls on a queue over HTTP: peek, redrive, replay, drop,
// pause, resume and move. It only forwards to the broker's HTTP API, for programs that import it.
package queueapi

import (
	"context"
	"net/http"
	"strings"

	"github.com/polylog-broker/polylog/gateway/internal/api"
	"github.com/polylog-broker/polylog/gateway/internal/api/polylog"
	"github.com/polylog-broker/polylog/gateway/internal/httpcall"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

type (
	// Message is a ready message as an AMQP consumer would get it.
	Message = polylog.Message
	// Peeked is the answer to peek.
	Peeked = polylog.Peeked
	// Paused is the answer to pause and resume.
	Paused = polylog.Paused
	// Moved is the answer to move.
	Moved = polylog.Moved
)

// Serve answers POST /queue/CALL, and checks no rights.
func Serve(queues *queue.View, w http.ResponseWriter, r *http.Request) {
	ServeFor(httpcall.Caller{}, queues, w, r)
}

// ServeFor is Serve within the rights of a caller.
func ServeFor(caller httpcall.Caller, queues *queue.View, w http.ResponseWriter, r *http.Request) {
	answer, err := Perform(r.Context(), caller, queues, strings.TrimPrefix(r.URL.Path, "/queue/"), httpcall.ParametersOf(r, nil, false))
	api.WriteCommand(w, answer, err)
}

// Perform makes the call of this name.
func Perform(ctx context.Context, caller httpcall.Caller, queues *queue.View, name string, p *httpcall.Parameters) (any, error) {
	return polylog.Perform(ctx, &api.Broker{Options: api.Options{Queues: queues}}, caller, "/queue/"+name, p)
}
