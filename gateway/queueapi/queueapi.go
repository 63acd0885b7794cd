// Package queueapi serves an operator's calls on the messages of a queue over HTTP: peek, redrive,
// replay and drop (docs/queue-commands.md). The gateway checks the secret before it passes a
// request on.
package queueapi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// action is a call whose parameters have been read. Its answer is sent as JSON.
type action func(context.Context, *queue.Queue) (answer any, err error)

var calls = map[string]func(*parameters) action{
	"peek":    peek,
	"redrive": redrive,
	"replay":  onOneMessage("replayed", (*queue.Queue).Replay),
	"drop":    onOneMessage("dropped", (*queue.Queue).Drop),
}

// refusal is an error with its HTTP status.
type refusal struct {
	status int
	error
}

// Serve answers POST /queue/CALL.
func Serve(queues *queue.View, w http.ResponseWriter, r *http.Request) {
	answer, err := perform(queues, r)
	if err != nil {
		http.Error(w, err.Error(), statusOf(err))
		return
	}
	w.Header().Set("Content-Type", "application/json")
	json.NewEncoder(w).Encode(answer) //nolint:errcheck // the client is gone
}

func perform(queues *queue.View, r *http.Request) (any, error) {
	call := strings.TrimPrefix(r.URL.Path, "/queue/")
	if calls[call] == nil {
		return nil, refusal{http.StatusNotFound, errors.New("the calls are peek, redrive, replay and drop")}
	}
	p := parametersOf(r)
	p.require("queue")
	vhost, name, act := cmp.Or(p.text("vhost"), topic.DefaultNamespace), p.text("queue"), calls[call](p)
	if err := p.finish(); err != nil {
		return nil, refusal{http.StatusBadRequest, err}
	}
	q, err := queues.Find(vhost, name, "")
	if err != nil {
		return nil, err
	}
	return act(r.Context(), q)
}

func statusOf(err error) int {
	var refused refusal
	switch {
	case errors.As(err, &refused):
		return refused.status
	case errors.As(err, new(*topic.UnknownError)), errors.As(err, new(*queue.GoneError)):
		return http.StatusNotFound
	case errors.As(err, new(*queue.LockedError)), errors.As(err, new(*queue.InternalError)):
		return http.StatusForbidden
	case errors.As(err, new(*queue.ArgumentError)), errors.As(err, new(*queue.StreamError)):
		return http.StatusConflict
	}
	return http.StatusServiceUnavailable
}

func redrive(p *parameters) action {
	origin, count := p.text("origin"), p.number("count", 1, math.MaxInt64, math.MaxInt64)
	return func(ctx context.Context, q *queue.Queue) (any, error) {
		done, err := q.Redrive(ctx, origin, count)
		if err != nil && done.Moved > 0 {
			err = fmt.Errorf("after %d messages were moved: %w", done.Moved, err)
		}
		return done, err
	}
}

func onOneMessage(done string, do func(*queue.Queue, context.Context, queue.Position) error) func(*parameters) action {
	return func(p *parameters) action {
		p.require("offset")
		at := p.position()
		return func(ctx context.Context, q *queue.Queue) (any, error) {
			if n := len(q.Topic().Grown().Shards); at.Partition == queue.AllPartitions && n > 1 {
				return nil, refusal{http.StatusBadRequest, fmt.Errorf("'partition' is missing: the queue has %d partitions", n)}
			}
			at.Partition = max(at.Partition, 0)
			return map[string]int{done: 1}, do(q, ctx, at)
		}
	}
}
