// Package queueapi serves an operator's calls on a queue over HTTP: peek, redrive, replay, drop,
// pause, resume and move (docs/commands.md). The gateway checks the secret or the login before it
// passes a request on.
package queueapi

import (
	"context"
	"errors"
	"math"
	"net/http"
	"strings"

	"github.com/polylog-broker/polylog/gateway/internal/httpcall"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// action is a call whose parameters have been read. Its answer is sent as JSON.
type action func(context.Context, permit, *queue.Queue) (answer any, err error)

// permit holds the caller's rights, for an action that reaches beyond its queue.
type permit struct {
	*access.Principal
	queues *queue.View
}

var calls = map[string]struct {
	read  func(*httpcall.Parameters) action
	needs access.Right // on the queue
}{
	"peek":    {peek, access.Read},
	"redrive": {redrive, access.Consume},
	"replay":  {onOneMessage("replayed", (*queue.Queue).Replay), access.Take},
	"drop":    {onOneMessage("dropped", (*queue.Queue).Drop), access.Take},
	"pause":   {pause, access.Alter},
	"resume":  {resume, access.Alter},
	"move":    {move, access.Take | access.Alter},

	"drop-letters": {dropLetters, access.Consume},
}

// Serve answers POST /queue/CALL, and checks no rights.
func Serve(queues *queue.View, w http.ResponseWriter, r *http.Request) {
	ServeFor(httpcall.Caller{}, queues, w, r)
}

// ServeFor is Serve within the rights of a caller.
func ServeFor(caller httpcall.Caller, queues *queue.View, w http.ResponseWriter, r *http.Request) {
	answer, err := Perform(r.Context(), caller, queues, strings.TrimPrefix(r.URL.Path, "/queue/"), httpcall.ParametersOf(r, nil, false))
	httpcall.Answer(w, answer, err, statusOf)
}

// Perform makes the call of this name. Its error has been through httpcall.WithStatus.
func Perform(ctx context.Context, caller httpcall.Caller, queues *queue.View, name string, p *httpcall.Parameters) (any, error) {
	answer, err := perform(ctx, caller, queues, name, p)
	return answer, httpcall.WithStatus(err, statusOf)
}

func perform(ctx context.Context, caller httpcall.Caller, queues *queue.View, callName string, p *httpcall.Parameters) (any, error) {
	call, known := calls[callName]
	if !known {
		return nil, httpcall.Refuse(http.StatusNotFound, "the calls are peek, redrive, replay, drop, drop-letters, pause, resume and move")
	}
	p.CheckCommand(callName == "move")
	name, vhost, act := p.Required("queue"), p.Vhost(), call.read(p)
	if err := p.Finish(); err != nil {
		return nil, err
	}
	principal, err := caller.Enter(vhost)
	if err == nil {
		err = queues.Allow(principal, call.needs, name)
	}
	if err != nil {
		return nil, err
	}
	q, err := queues.Find(vhost, name, "")
	if err != nil {
		return nil, err
	}
	return act(ctx, permit{principal, queues}, q)
}

func statusOf(err error) int {
	switch {
	case errors.As(err, new(*topic.UnknownError)), errors.As(err, new(*queue.GoneError)):
		return http.StatusNotFound
	case errors.As(err, new(*queue.LockedError)), errors.As(err, new(*queue.InternalError)):
		return http.StatusForbidden
	case errors.As(err, new(*queue.ArgumentError)), errors.As(err, new(*queue.StreamError)),
		errors.As(err, new(*queue.MoveError)), errors.As(err, new(*group.NonEmptyGroupError)),
		errors.As(err, new(*group.TypeError)):
		return http.StatusConflict
	case errors.As(err, new(*group.InvalidGroupError)):
		return http.StatusBadRequest
	}
	return http.StatusServiceUnavailable
}

func onOneMessage(done string, do func(*queue.Queue, context.Context, queue.Position) error) func(*httpcall.Parameters) action {
	return func(p *httpcall.Parameters) action {
		p.Require("offset")
		at := position(p)
		return func(ctx context.Context, _ permit, q *queue.Queue) (any, error) {
			if err := completePosition(q, &at); err != nil {
				return nil, err
			}
			return map[string]int{done: 1}, do(q, ctx, at)
		}
	}
}

// completePosition fills in the partition of a queue that has only one.
func completePosition(q *queue.Queue, at *queue.Position) error {
	if n := len(q.Topic().Grown().Shards); at.Partition == queue.AllPartitions && n > 1 {
		return httpcall.Refuse(http.StatusBadRequest, "'partition' is missing: the queue has %d partitions", n)
	}
	at.Partition = max(at.Partition, 0)
	return nil
}

func position(p *httpcall.Parameters) queue.Position {
	return queue.Position{
		Partition: int(p.Number("partition", 0, math.MaxInt32, queue.AllPartitions)),
		Offset:    p.Number("offset", 0, math.MaxInt64, 0),
	}
}

// Patterns returns "METHOD /path" for each route of Serve.
func Patterns() (all []string) {
	for name := range calls {
		all = append(all, "POST /queue/"+name)
	}
	return all
}
