package gateway

import (
	"github.com/polylog-broker/polylog/gateway/auth"
	"github.com/polylog-broker/polylog/gateway/internal/oauth"
)

// openTokens returns the verifier of tokens, or nil if none are accepted.
func (g *Gateway) openTokens() (auth.Tokens, error) {
	if g.plan.oauth.Issuer == "" {
		return nil, nil
	}
	return oauth.New(g.plan.oauth, partLogger(g.log, "oauth"), g.now)
}
