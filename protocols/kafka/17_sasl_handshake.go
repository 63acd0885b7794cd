package kafka

import "github.com/twmb/franz-go/pkg/kmsg"

// SaslHandshake (17): v0 to v1. After v0 the SASL messages follow without Kafka headers, and after
// v1 they are sent in SaslAuthenticate (KIP-152).

// saslHandshake begins a login, or a re-authentication (KIP-368). A client that names a mechanism
// that is not supported may try another one.
func (c *call) saslHandshake() {
	req := c.req.(*kmsg.SASLHandshakeRequest)
	resp := req.ResponseKind().(*kmsg.SASLHandshakeResponse)
	l := &c.conn.login
	isAdmitted := c.conn.principal() != nil
	if c.server.opts.Logins == nil || l.exchange != nil || isAdmitted && (!l.withSASL || c.version == 0) {
		resp.ErrorCode = codeIllegalSASLState
		c.respond(resp)
		return
	}
	resp.SupportedMechanisms = mechanisms
	if l.exchange = c.conn.newExchange(req.Mechanism); l.exchange == nil {
		resp.ErrorCode = codeUnsupportedSASLMechanism
	} else {
		l.bare = c.version == 0
		c.conn.startDeadline()
	}
	c.respond(resp)
}
