package gateway

import "github.com/polylog-broker/polylog/gateway/auth"

// openLogins reads the users and their rights. All front-ends share them, and with them the limit
// on hashes.
func (g *Gateway) openLogins() (*auth.Logins, error) {
	tokens, err := g.openTokens()
	if err != nil {
		return nil, err
	}
	logins, err := auth.Open(auth.Options{
		Store: g.store, Config: g.opts.Config, Near: g.nearIf(g.plan.guess.guest), Now: g.now, Logger: partLogger(g.log, "access"),
	})
	if err == nil {
		logins.Tokens = tokens
	}
	return logins, err
}
