package server

import (
	"errors"
	"net/http"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/gateway/management/polylog"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
)

// serveCommand serves and logs an operator's requests while the node serves clients. A request
// needs http.secret or a login.
func (g *Gateway) serveCommand(w http.ResponseWriter, r *http.Request) {
	caller, err := g.callerOf(r)
	if err == nil {
		if err = g.ready(); errors.Is(err, errSettling) || errors.Is(err, errReplaced) {
			err = nil
		}
	}
	if err != nil {
		api.WriteCommand(w, nil, err)
		return
	}
	// A tail and a trace repeat their call at least once a second, so only the first one is logged.
	if r.URL.Path != "/topic/tail" && r.URL.Path != "/topic/trace" || !r.URL.Query().Has("next") {
		g.log.Info("a command was called", zap.String("client", r.RemoteAddr), zap.String("user", caller.Name()), zap.String("call", r.URL.RequestURI()))
	}
	polylog.ServeCommand(g.stats, caller, w, r.WithContext(g.trailOf(r, caller.Name()).Attach(r.Context())))
}

// callerOf authenticates a command by its secret or its login.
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
	case err == nil || hasPassword || httpcall.IsRefused(err) || errors.Is(err, httpcall.ErrUndecided):
		return c, err
	case secret == "":
		return c, httpcall.Refuse(http.StatusForbidden, "log in as a user, or set http.secret and restart the broker")
	}
	return c, httpcall.Refuse(http.StatusUnauthorized, "this request requires a user's login, or http.secret as a bearer token")
}
