package server

import (
	"context"

	"github.com/polylog-broker/polylog/gateway/auth"
	"github.com/polylog-broker/polylog/gateway/auth/authbackend"
	"github.com/polylog-broker/polylog/gateway/problem"
)

// openLogins loads the users and their permissions. All front-ends share them, and also share the
// limit on concurrent password hashing.
func (g *Gateway) openLogins() (*auth.Logins, error) {
	if err := g.openTokens(); err != nil {
		return nil, err
	}
	backends, err := authbackend.Open(&g.plan.logins, g.opts.Config.Roles)
	if err != nil {
		return nil, err
	}
	logins, err := auth.Open(auth.Options{
		Store: g.store, Config: g.withOldUsers(), Near: g.nearIf(g.plan.guess.guest), Now: g.now, Logger: partLogger(g.log, "access"), Audit: g.audit,
		Backends: backends, HasTokens: g.tokens != nil, AnonymousAllowed: g.anonymousAllowed(), AnonymousAsGuest: g.anonymousAsGuest(),
	})
	if err == nil && g.tokens != nil {
		logins.Tokens = g.tokens
	}
	return logins, err
}

func (g *Gateway) recheckExternalUsers(ctx context.Context) error {
	g.views.logins.Table().Backends().Run(ctx)
	return nil
}

func (g *Gateway) findBackendProblems(l *problemList) {
	if backends := g.views.logins.Table().Backends(); backends != nil {
		for _, err := range backends.Failures() {
			l.report("login-backend", problem.Facts{Detail: err.Error()})
		}
	}
}
