package gateway

import "github.com/polylog-broker/polylog/gateway/auth"

// openLogins reads the users and their rights. All front-ends share them, and with them the limit
// on hashes.
func (g *Gateway) openLogins() (*auth.Logins, error) {
	if err := g.openTokens(); err != nil {
		return nil, err
	}
	logins, err := auth.Open(auth.Options{
		Store: g.store, Config: g.opts.Config, Near: g.nearIf(g.plan.guess.guest), Now: g.now, Logger: partLogger(g.log, "access"), Audit: g.audit,
	})
	if err == nil && g.tokens != nil {
		logins.Tokens = g.tokens
	}
	return logins, err
}
