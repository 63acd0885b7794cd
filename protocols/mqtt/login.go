package mqtt

import (
	"errors"
	"strings"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

var errNeedsLogin = wire.Errorf(wire.NotAuthorized, "a user name is needed (see the broker's setting mqtt.anonymous)")

// account is the vhost and the user that a client names. The user of an anonymous client is empty.
type account struct{ vhost, user string }

// login authenticates a new client, and sets its account.
func (c *connection) login(p *wire.Connect, ack *wire.Connack) (id access.Identity, err error) {
	if method, found := p.Properties.Bytes(wire.AuthenticationMethod); found {
		c.method = string(method)
		proved, proof, err := c.authenticate(p.Properties)
		if err != nil {
			return id, err
		}
		ack.Properties = append(ack.Properties, proof...)
		return *proved, nil
	}
	l, name, certified := c.server.opts.Logins, string(p.UserName), access.CertificateName(c.conn)
	c.account = c.parseAccount(name)
	client := c.asClient()
	client.ClientID = c.client
	switch admitted := c.server.opts.Anonymous; {
	case certified != "" && len(p.Password) == 0:
		// The certificate says who the client is. The user name can only choose the vhost.
		if vhost, found := strings.CutSuffix(name, ":"+certified); found {
			c.account.vhost = vhost
		} else if name == certified {
			c.account.vhost = topic.DefaultNamespace
		}
		client.Vhost = c.account.vhost
		id, err = l.Certificate(certified, client)
	case name != "" || len(p.Password) > 0:
		id, c.account.vhost, err = access.LoginWithVhost(l, name, string(p.Password), topic.DefaultNamespace, client)
	case admitted == AnonymousAll || admitted == AnonymousLocal && stream.IsLocalClient(c.conn, c.server.opts.Near):
		return l.Anonymous(c.asClient()), nil
	default:
		return id, errNeedsLogin
	}
	if err != nil {
		return id, loginRefusal(err)
	}
	c.account.user = id.Name
	return id, nil
}

// parseAccount reads a user name, which may be "vhost:user" as in RabbitMQ.
func (c *connection) parseAccount(name string) account {
	logins := c.server.opts.Logins
	vhost, user := logins.Table().SplitLogin(name, topic.DefaultNamespace, logins.Anonymous(c.asClient()).Host)
	return account{vhost, user}
}

func (c *connection) asClient() access.Client {
	return access.Client{Protocol: "mqtt", Remote: c.conn.RemoteAddr(), Present: c.isPresent, SASLprep: true}
}

// loginRefusal tells the client only whether to try again. The cause is in the log.
func loginRefusal(err error) error {
	if errors.Is(err, access.ErrUndecided) {
		return loggedError{wire.Errorf(wire.ServerUnavailable, "%v; try again", access.ErrUndecided)}
	}
	return loggedError{errCredentials}
}

// enter returns the permissions that an identity has in the connection's vhost.
func (c *connection) enter(id access.Identity) (*access.Principal, error) {
	p, err := c.server.opts.Logins.Table().Enter(id, c.account.vhost, c.client)
	if errors.Is(err, access.ErrUndecided) {
		return nil, loginRefusal(err)
	}
	if errors.Is(err, access.ErrNeedsLogin) {
		return nil, loggedError{errNeedsLogin}
	}
	if err != nil { // the response is the same for a vhost that does not exist
		return nil, loggedError{wire.Errorf(wire.NotAuthorized, "user %q has no access to vhost %.255q", id.Name, c.account.vhost)}
	}
	return p, nil
}
