package amqp

import (
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// errLogged means that a login was refused, and that the reason is already logged.
var errLogged = fmt.Errorf("%w during authentication", errRefused)

var errOtherName = errors.New("the secret belongs to another user")

// authenticate checks the client's response to a mechanism, and sets the connection's identity.
func (c *connection) authenticate(mechanism string, response []byte) (err error) {
	if name := access.CertificateName(c.sock); mechanism == external && name != "" {
		c.identity, err = c.s.o.Logins.Certificate(name, access.Client{Protocol: "amqp", Remote: c.sock.RemoteAddr()})
	} else {
		user, password, unreadable := c.credentials(mechanism, response)
		if unreadable != nil {
			return explainIf(unreadable, wire.ConnectionStartOkID)
		}
		c.identity, err = c.checkPassword(user, password, c.isPresent)
	}
	if err == nil {
		return nil
	}
	c.s.counts.loginsRefused.Add(1)
	if errors.Is(err, access.ErrUndecided) { // clients treat 403 or a closed socket as final
		return explainIf(raise(wire.InternalError, "%v; try again", access.ErrUndecided), wire.ConnectionStartOkID)
	}
	if !c.can.authFailure {
		return errLogged
	}
	return explainIf(raise(wire.AccessRefused, "Login was refused using authentication mechanism %s. The broker's log says why.", mechanism),
		wire.ConnectionStartOkID)
}

// checkPassword checks a password or a token, and logs a refusal.
func (c *connection) checkPassword(user, password string, present func() bool) (access.Identity, error) {
	return c.s.o.Logins.Password(user, password, access.Client{Protocol: "amqp", Remote: c.sock.RemoteAddr(), Present: present})
}

// enter gives the connection the permissions that an identity has in its vhost.
func (c *connection) enter(id access.Identity) error {
	p, err := c.s.o.Logins.Table().Enter(id, c.vhost, "")
	if err != nil {
		return err
	}
	c.identity = id
	if c.Rights() == nil {
		c.Meter = c.s.o.Quotas.Meter(id.Name).WithAliases(p)
	}
	c.route.Publisher = p
	c.Adopt(p)
	return nil
}

// renew replaces the connection's password or token (connection.update-secret). A new token's
// permissions replace those of the old one.
func (c *connection) renew(secret string) error {
	id, err := c.checkPassword(c.identity.Name, secret, func() bool { return true })
	switch {
	case errors.Is(err, access.ErrUndecided):
		return access.ErrUndecided
	case err != nil:
		return access.ErrCredentials // the cause is only logged, because it may reveal details about the issuer
	case id.Name != c.identity.Name:
		return errOtherName
	}
	if err := c.enter(id); err != nil {
		return err
	}
	c.RightsChanged()
	return nil
}
