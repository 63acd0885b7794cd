package kafka

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// SaslAuthenticate (36): v0 to v2. v1 returns the session's lifetime (KIP-368), v2 is flexible.

// saslAuthenticate answers one SASL message. A login with a token lasts until the token expires,
// and any other as long as its connection.
func (c *call) saslAuthenticate() {
	req := c.req.(*kmsg.SASLAuthenticateRequest)
	resp := req.ResponseKind().(*kmsg.SASLAuthenticateResponse)
	l := &c.conn.login
	if l.exchange == nil {
		resp.ErrorCode, resp.ErrorMessage = codeIllegalSASLState, textOrNull("SaslAuthenticate requires a preceding SaslHandshake")
	} else if resp.SASLAuthBytes, l.failure = c.conn.step(req.SASLAuthBytes); errors.Is(l.failure, access.ErrUndecided) {
		c.conn.fail(l.failure) // clients treat every error code as final, but retry after a disconnect
	} else if l.failure != nil {
		resp.ErrorCode, resp.ErrorMessage = codeSASLAuthenticationFailed, errorMessage(l.failure)
	} else if l.exchange == nil {
		if token := c.conn.principal().Identity().Token; token != nil {
			resp.SessionLifetimeMillis = max(token.Expires.Sub(c.server.opts.Now()).Milliseconds(), 1) // 0 means no limit
		}
	}
	c.respond(resp)
}
