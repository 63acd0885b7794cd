// Package queueapi serves an operator's calls on a queue over HTTP: peek, redrive, replay, drop,
// pause, resume and move (docs/queue-commands.md). The gateway checks the secret before it passes a
// request on.
package queueapi

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strings"

	"github.com/polylog-broker/polylog/gateway/internal/httpcall"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// action is a call whose parameters have been read. Its answer is sent as JSON.
type action func(context.Context, *queue.Queue) (answer any, err error)

var calls = map[string]func(*httpcall.Parameters) action{
	"peek":    peek,
	"redrive": redrive,
	"replay":  onOneMessage("replayed", (*queue.Queue).Replay),
	"drop":    onOneMessage("dropped", (*queue.Queue).Drop),
	"pause":   pause,
	"resume":  resume,
	"move":    move,
}

// Serve answers POST /queue/CALL.
func Serve(queues *queue.View, w http.ResponseWriter, r *http.Request) {
	answer, err := perform(queues, r)
	httpcall.Answer(w, answer, err, statusOf)
}

func perform(queues *queue.View, r *http.Request) (any, error) {
	call := strings.TrimPrefix(r.URL.Path, "/queue/")
	if calls[call] == nil {
		return nil, httpcall.Refuse(http.StatusNotFound, "the calls are peek, redrive, replay, drop, pause, resume and move")
	}
	p := httpcall.ParametersOf(r)
	name, vhost, act := p.Required("queue"), p.Vhost(), calls[call](p)
	if err := p.Finish(); err != nil {
		return nil, err
	}
	q, err := queues.Find(vhost, name, "")
	if err != nil {
		return nil, err
	}
	return act(r.Context(), q)
}

func statusOf(err error) int {
	switch {
	case errors.As(err, new(*topic.UnknownError)), errors.As(err, new(*queue.GoneError)):
		return http.StatusNotFound
	case errors.As(err, new(*queue.LockedError)), errors.As(err, new(*queue.InternalError)):
		return http.StatusForbidden
	case errors.As(err, new(*queue.ArgumentError)), errors.As(err, new(*queue.StreamError)),
		errors.As(err, new(*queue.MoveError)), errors.As(err, new(*group.NonEmptyGroupError)):
		return http.StatusConflict
	case errors.As(err, new(*group.InvalidGroupError)):
		return http.StatusBadRequest
	}
	return http.StatusServiceUnavailable
}

func redrive(p *httpcall.Parameters) action {
	origin, count := p.Text("origin"), p.Number("count", 1, math.MaxInt64, math.MaxInt64)
	return func(ctx context.Context, q *queue.Queue) (any, error) {
		done, err := q.Redrive(ctx, origin, count)
		if err != nil && done.Moved > 0 {
			err = fmt.Errorf("after %d messages were moved: %w", done.Moved, err)
		}
		return done, err
	}
}

func onOneMessage(done string, do func(*queue.Queue, context.Context, queue.Position) error) func(*httpcall.Parameters) action {
	return func(p *httpcall.Parameters) action {
		p.Require("offset")
		at := position(p)
		return func(ctx context.Context, q *queue.Queue) (any, error) {
			if n := len(q.Topic().Grown().Shards); at.Partition == queue.AllPartitions && n > 1 {
				return nil, httpcall.Refuse(http.StatusBadRequest, "'partition' is missing: the queue has %d partitions", n)
			}
			at.Partition = max(at.Partition, 0)
			return map[string]int{done: 1}, do(q, ctx, at)
		}
	}
}

func position(p *httpcall.Parameters) queue.Position {
	return queue.Position{
		Partition: int(p.Number("partition", 0, math.MaxInt32, queue.AllPartitions)),
		Offset:    p.Number("offset", 0, math.MaxInt64, 0),
	}
}
