package gateway

import (
	"context"
	"time"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/internal/oauth"
	"github.com/polylog-broker/polylog/gateway/internal/problem"
)

// openTokens creates the verifier of tokens, if any are accepted.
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

func (g *Gateway) findIssuerProblems(l *problemList) {
	if g.tokens == nil {
		return
	}
	for _, err := range g.tokens.Failures() {
		l.report("oauth-keys", problem.Facts{Detail: err.Error()})
	}
}
