// Package queueapi serves an operator's calls on the messages of a queue over HTTP: peek, redrive,
// replay and drop (docs/queue-commands.md). A caller logs in as an AMQP client does, and reaches
// the same queues.
package queueapi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"net/netip"
	"strings"

	"github.com/polylog-broker/polylog/gateway/auth"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Handler answers POST /queue/CALL.
type Handler struct {
	Queues *queue.View
	Users  *auth.Users
	Logf   func(format string, args ...any)
}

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

func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	answer, err := h.serve(r)
	if err != nil {
		status := statusOf(err)
		if status == http.StatusUnauthorized {
			w.Header().Set("WWW-Authenticate", `Basic realm="polylog"`)
		}
		http.Error(w, err.Error(), status)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	json.NewEncoder(w).Encode(answer) //nolint:errcheck // the client is gone
}

func (h *Handler) serve(r *http.Request) (any, error) {
	user, err := h.login(r)
	if err != nil {
		return nil, err
	}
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
	if err := h.Users.OpenVhost(user, vhost); err != nil {
		return nil, refusal{http.StatusForbidden, err}
	}
	q, err := h.Queues.Find(vhost, name, "")
	if err != nil {
		return nil, err
	}
	h.Logf("user '%s' at %s calls %s", user, r.RemoteAddr, r.URL.RequestURI())
	return act(r.Context(), q)
}

func (h *Handler) login(r *http.Request) (user string, err error) {
	// Browsers send Origin with every POST. Without this check, any web page that is opened on the
	// broker's machine could log in as guest.
	if r.Header.Get("Origin") != "" {
		return "", refusal{http.StatusForbidden, errors.New("requests from web pages are refused")}
	}
	user, password, _ := r.BasicAuth()
	if err := h.Users.Login(user, password, remoteOf(r)); err != nil {
		return "", refusal{http.StatusUnauthorized, err}
	}
	return user, nil
}

// remoteOf returns the client's address. Behind a proxy it is unknown, and so is not the loopback.
func remoteOf(r *http.Request) net.Addr {
	address, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil || r.Header.Get("Forwarded") != "" || r.Header.Get("X-Forwarded-For") != "" {
		return &net.TCPAddr{}
	}
	return net.TCPAddrFromAddrPort(address)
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
