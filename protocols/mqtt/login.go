package mqtt

import (
	"crypto/rand"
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

// logins is Options.Logins, or else Options.Auth.
type logins interface {
	// split reads a user name, which may be "vhost:user" as in RabbitMQ.
	split(name string, c access.Client) account
	// password checks a password. It takes the user name as it was sent, and also returns its vhost.
	password(name, password string, c access.Client) (access.Identity, string, error)
	certificate(name string, c access.Client) (access.Identity, error)
	anonymous(c access.Client) access.Identity
	scram(m access.Mechanism, c access.Client, user func(sent string) string) access.Conversation
	// refusal converts a login's error to the one that is sent to the client.
	refusal(err error) error
	enter(id access.Identity, vhost, clientID string) (*access.Principal, error)
}

func loginsOf(o Options) logins {
	if o.Logins != nil {
		return tableLogins{o.Logins}
	}
	return authenticatorLogins{o.Auth, rand.Text()}
}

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
	l, name, certified := c.server.logins, string(p.UserName), access.CertificateName(c.conn)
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
		id, err = l.certificate(certified, client)
	case name != "" || len(p.Password) > 0:
		id, c.account.vhost, err = l.password(name, string(p.Password), client)
	case admitted == AnonymousAll || admitted == AnonymousLocal && stream.IsLocalClient(c.conn, c.server.opts.Near):
		return l.anonymous(c.asClient()), nil
	default:
		return id, errNeedsLogin
	}
	if err != nil {
		return id, l.refusal(err)
	}
	c.account.user = id.Name
	return id, nil
}

func (c *connection) parseAccount(name string) account {
	return c.server.logins.split(name, c.asClient())
}

func (c *connection) asClient() access.Client {
	return access.Client{Protocol: "mqtt", Remote: c.conn.RemoteAddr(), Present: c.isPresent, SASLprep: true}
}

// tableLogins authenticates clients whose permissions are in the access table.
type tableLogins struct{ logins access.Logins }

func (l tableLogins) split(name string, c access.Client) account {
	vhost, user := l.logins.Table().SplitLogin(name, topic.DefaultNamespace, l.anonymous(c).Host)
	return account{vhost, user}
}

func (l tableLogins) password(name, password string, c access.Client) (access.Identity, string, error) {
	return access.LoginWithVhost(l.logins, name, password, topic.DefaultNamespace, c)
}

func (l tableLogins) certificate(name string, c access.Client) (access.Identity, error) {
	return l.logins.Certificate(name, c)
}

func (l tableLogins) anonymous(c access.Client) access.Identity { return l.logins.Anonymous(c) }

func (l tableLogins) scram(m access.Mechanism, c access.Client, user func(string) string) access.Conversation {
	return l.logins.SCRAM(m, c, user)
}

// refusal tells the client only whether to try again. The cause is in the log.
func (tableLogins) refusal(err error) error {
	if errors.Is(err, access.ErrUndecided) {
		return loggedError{wire.Errorf(wire.ServerUnavailable, "%v; try again", access.ErrUndecided)}
	}
	return loggedError{errCredentials}
}

func (l tableLogins) enter(id access.Identity, vhost, clientID string) (*access.Principal, error) {
	p, err := l.logins.Table().Enter(id, vhost, clientID)
	if errors.Is(err, access.ErrUndecided) {
		return nil, l.refusal(err)
	}
	if errors.Is(err, access.ErrNeedsLogin) {
		return nil, loggedError{errNeedsLogin}
	}
	if err != nil { // the response is the same for a vhost that does not exist
		return nil, loggedError{wire.Errorf(wire.NotAuthorized, "user %q has no access to vhost %.255q", id.Name, vhost)}
	}
	return p, nil
}
