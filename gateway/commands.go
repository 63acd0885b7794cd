package gateway

import (
	"errors"
	"net/http"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/gateway/internal/topicapi"
	"github.com/polylog-broker/polylog/gateway/queueapi"
)

// command answers and logs an operator's calls while the node serves clients.
func (g *Gateway) command(serve http.HandlerFunc) http.HandlerFunc {
	return g.guarded(func(w http.ResponseWriter, r *http.Request) {
		if err := g.ready(); err != nil && !errors.Is(err, errSettling) {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		// A tail repeats its call at least once a second, so only its first one is logged.
		if r.URL.Path != "/topic/tail" || !r.URL.Query().Has("next") {
			g.log.Info("a command was called", zap.String("client", r.RemoteAddr), zap.String("call", r.URL.RequestURI()))
		}
		serve(w, r)
	})
}

// serveQueue answers the calls of `polylog queue` and `polylog move`.
func (g *Gateway) serveQueue(w http.ResponseWriter, r *http.Request) {
	queueapi.Serve(g.views.queues, w, r)
}

// serveTopic answers the calls of `polylog topic` and `polylog group`.
func (g *Gateway) serveTopic(w http.ResponseWriter, r *http.Request) {
	v := g.views
	topicapi.Serve(topicapi.Views{
		Topics: v.topics, Router: v.router, Queues: v.queues, Groups: v.groups, Sessions: v.sessions, Vhosts: g.opts.Config.Vhosts,
	}, w, r)
}
