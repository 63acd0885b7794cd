package gateway

import (
	"errors"
	"net/http"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/gateway/internal/httpcall"
	"github.com/polylog-broker/polylog/gateway/internal/topicapi"
	"github.com/polylog-broker/polylog/gateway/queueapi"
)

// command answers and logs an operator's calls while the node serves clients. A call needs
// http.secret, or a login.
func (g *Gateway) command(serve func(httpcall.Caller, http.ResponseWriter, *http.Request)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		caller, err := g.callerOf(r)
		if err == nil {
			if err = g.ready(); errors.Is(err, errSettling) {
				err = nil
			}
		}
		if err != nil {
			httpcall.Answer(w, nil, err, func(error) int { return http.StatusServiceUnavailable })
			return
		}
		// A tail repeats its call at least once a second, so only its first one is logged.
		if r.URL.Path != "/topic/tail" || !r.URL.Query().Has("next") {
			g.log.Info("a command was called", zap.String("client", r.RemoteAddr), zap.String("user", caller.Name()), zap.String("call", r.URL.RequestURI()))
		}
		serve(caller, w, r)
	}
}

// callerOf checks the secret or the login of a command.
func (g *Gateway) callerOf(r *http.Request) (c httpcall.Caller, err error) {
	secret := g.opts.Config.HTTP.Secret
	_, _, hasPassword := r.BasicAuth()
	switch {
	case hasSecret(r, secret):
		return c, nil
	case !g.opened.Load():
		return c, errors.New("the broker is starting")
	}
	switch c, err = httpcall.Login(g.views.logins, r); {
	case err == nil || hasPassword || httpcall.IsRefused(err):
		return c, err
	case secret == "":
		return c, httpcall.Refuse(http.StatusForbidden, "log in as a user, or set http.secret and restart the broker")
	}
	return c, httpcall.Refuse(http.StatusUnauthorized, "a user's login or the broker's http.secret is needed for this, the latter as a bearer token")
}

// serveQueue answers the calls of `polylog queue` and `polylog move`.
func (g *Gateway) serveQueue(caller httpcall.Caller, w http.ResponseWriter, r *http.Request) {
	queueapi.ServeFor(caller, g.views.queues, w, r)
}

// serveTopic answers the calls of `polylog topic` and `polylog group`.
func (g *Gateway) serveTopic(caller httpcall.Caller, w http.ResponseWriter, r *http.Request) {
	v := g.views
	topicapi.Serve(caller, topicapi.Views{
		Topics: v.topics, Router: v.router, Queues: v.queues, Groups: v.groups, Sessions: v.sessions, Table: v.logins.Table(),
	}, w, r)
}
