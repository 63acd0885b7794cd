package mqtt

import (
	"net"
	"strings"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// account is who a client is. The user of an anonymous client is empty.
type account struct{ vhost, user string }

// accountBytesMax is the length of the longest vhost and user name, with a colon between them.
const accountBytesMax = 2*255 + 1

// parseAccount reads a user name, which may be "vhost:user" as in RabbitMQ. Both parts may contain
// colons, so it takes the first reading that names a user with access to the vhost: the last colon
// separates, then an earlier one, then none.
func (s *Server) parseAccount(name string) account {
	whole, last := account{topic.DefaultNamespace, name}, strings.LastIndexByte(name, ':')
	if last < 0 {
		return whole
	}
	for i := last; i >= 0 && len(name) <= accountBytesMax; i = strings.LastIndexByte(name[:i], ':') {
		if s.opts.Auth.OpenVhost(name[i+1:], name[:i]) == nil {
			return account{name[:i], name[i+1:]}
		}
	}
	if s.opts.Auth.OpenVhost(whole.user, whole.vhost) == nil {
		return whole
	}
	return account{name[:last], name[last+1:]}
}

// login authenticates a new client, and sets its account.
func (c *connection) login(p *wire.Connect, ack *wire.Connack) error {
	if method, found := p.Properties.Bytes(wire.AuthenticationMethod); found {
		c.method = string(method)
		proof, err := c.authenticate(p.Properties)
		ack.Properties = append(ack.Properties, proof...)
		return err
	}
	c.account = c.server.parseAccount(string(p.UserName))
	if len(p.UserName) > 0 || len(p.Password) > 0 {
		return c.admit(c.account, string(p.Password))
	}
	if a := c.server.opts.Anonymous; a == AnonymousAll || a == AnonymousLocal && c.isLocal() {
		return nil
	}
	return wire.Errorf(wire.NotAuthorized, "a user name is needed (see the broker's key mqtt.anonymous)")
}

// isLocal reports whether the client runs on this machine.
func (c *connection) isLocal() bool {
	remote, isTCP := c.conn.RemoteAddr().(*net.TCPAddr)
	near := c.server.opts.Near
	return isTCP && (remote.IP.IsLoopback() || near != nil && near(remote))
}

func (c *connection) admit(a account, password string) error {
	users := c.server.opts.Auth
	if err := stream.Login(users, a.user, password, c.conn.RemoteAddr(), c.isPresent); err != nil {
		return wire.Errorf(wire.BadUserNameOrPassword, "%v", err)
	}
	if users.OpenVhost(a.user, a.vhost) != nil {
		return wire.Errorf(wire.NotAuthorized, "user %q has no access to vhost %.255q", a.user, a.vhost)
	}
	return nil
}
