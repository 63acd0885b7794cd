package server

import (
	"cmp"
	"context"
	"time"

	"github.com/polylog-broker/polylog/gateway/auth/oauth"
	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/problem"
	"github.com/polylog-broker/polylog/gateway/web/webui"
)

// openTokens creates the token verifier, if tokens are enabled.
func (g *Gateway) openTokens() (err error) {
	if g.plan.oauth.Issuer != "" {
		issuers := append([]config.OAuthIssuer{{OAuth: g.plan.oauth}}, g.opts.Config.OAuthIssuers...)
		g.tokens, err = oauth.New(issuers, g.opts.Config.Roles, partLogger(g.log, "oauth"), g.now)
	}
	return err
}

func (g *Gateway) refreshSigningKeys(ctx context.Context) (time.Duration, error) {
	return g.tokens.Refresh(ctx), nil
}

func (g *Gateway) discoverSingleSignOn(ctx context.Context) (time.Duration, error) {
	return g.signOn.Refresh(ctx, g.plan.oauth, partLogger(g.log, "oauth")), nil
}

func (g *Gateway) singleSignOn() webui.SingleSignOn {
	o := &g.plan.oauth
	return webui.SingleSignOn{
		Issuer: o.Issuer, ClientID: o.ClientID, Scope: cmp.Or(o.ClientScopes, "openid profile"), Parameters: o.ClientParameters,
		Endpoints: g.signOn.Current(),
	}
}

func (g *Gateway) findIssuerProblems(l *problemList) {
	if g.tokens == nil {
		return
	}
	for _, err := range g.tokens.Failures() {
		l.report("oauth-keys", problem.Facts{Detail: err.Error()})
	}
}
