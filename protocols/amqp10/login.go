package amqp10

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// errLogged means that a login was refused, and that the reason is already logged.
var errLogged = fmt.Errorf("%w during authentication", errRefused)

var errOtherName = errors.New("the token belongs to another user")

// login runs the SASL exchange, and sets the connection's identity.
func (c *connection) login() error {
	mechanisms := []string{"PLAIN", "ANONYMOUS"}
	if access.CertificateName(c.sock) != "" {
		mechanisms = []string{"PLAIN", "EXTERNAL", "ANONYMOUS"}
	}
	c.write(&wire.SASLMechanisms{Mechanisms: mechanisms})
	init, err := await[*wire.SASLInit](c, wire.FrameSASL, "sasl-init")
	if err != nil {
		return err
	}
	if init.Mechanism == "PLAIN" && len(init.Response) == 0 {
		c.write(&wire.SASLChallenge{Challenge: []byte{}})
		answer, err := await[*wire.SASLResponse](c, wire.FrameSASL, "sasl-response")
		if err != nil {
			return err
		}
		init.Response = answer.Response
	}
	if err := c.authenticate(init.Mechanism, init.Response); err != nil {
		c.srv.counts.loginsRefused.Add(1)
		outcome := wire.SASLOutcome{Code: wire.SASLAuth}
		if errors.Is(err, access.ErrUndecided) { // clients never retry after wrong credentials
			outcome.Code = wire.SASLSysTemp
		}
		c.write(&outcome)
		if errors.Is(err, errRefused) {
			return err
		}
		return errLogged
	}
	c.write(&wire.SASLOutcome{Code: wire.SASLOK})
	return nil
}

func (c *connection) authenticate(mechanism string, response []byte) (err error) {
	logins, certified := c.srv.o.Logins, access.CertificateName(c.sock)
	switch {
	case mechanism == "ANONYMOUS":
		return c.loginAsGuest()
	case mechanism == "EXTERNAL" && certified != "":
		c.identity, err = logins.Certificate(certified, c.client())
		return err
	case mechanism != "PLAIN":
		return fmt.Errorf("%w: the mechanism %.*q was not offered", errRefused, nameShown, mechanism)
	}
	parts := bytes.SplitN(response, []byte{0}, 3) // RFC 4616: authorization identity, user, password
	if len(parts) != 3 {
		return fmt.Errorf("%w: its response to PLAIN has %d parts instead of 3", errRefused, len(parts))
	}
	c.identity, err = logins.Password(string(parts[1]), string(parts[2]), c.client())
	return err
}

// loginAsGuest admits a client without credentials wherever guest's default credentials would be
// admitted.
func (c *connection) loginAsGuest() (err error) {
	client := c.client()
	client.LocalOnly = true
	c.identity, err = c.srv.o.Logins.Password(access.GuestName, access.GuestName, client)
	return err
}

func (c *connection) client() access.Client {
	return access.Client{Protocol: "amqp10", Remote: c.sock.RemoteAddr(), Present: c.isPresent}
}

func (c *connection) isPresent() bool {
	return c.IsStillConnected(func() error {
		_, err := c.in.Peek(1)
		return err
	})
}

// enter gives the connection an identity's permissions in its vhost, and watches them for changes.
func (c *connection) enter(id access.Identity) error {
	p, err := c.srv.o.Logins.Table().Enter(id, c.vhost, "")
	if err != nil {
		return err
	}
	c.identity = id
	c.Adopt(p)
	return nil
}

// renew replaces the connection's token or password. The new permissions replace the old ones.
func (c *connection) renew(secret string) error {
	client := access.Client{Protocol: "amqp10", Remote: c.sock.RemoteAddr()}
	id, err := c.srv.o.Logins.Password(c.identity.Name, secret, client)
	switch {
	case errors.Is(err, access.ErrUndecided):
		return raise(wire.InternalError, "%v; try again", access.ErrUndecided)
	case err != nil:
		err = access.ErrCredentials // the cause is only logged, because it may reveal details about the issuer
	case id.Name != c.identity.Name:
		err = errOtherName
	default:
		if err = c.enter(id); errors.Is(err, access.ErrUndecided) {
			return raise(wire.InternalError, "%v", err)
		}
	}
	if err != nil {
		return raise(wire.UnauthorizedAccess, "%v", err)
	}
	c.RightsChanged()
	return nil
}

// Forced implements amqpconn.Dialect.
func (c *connection) Forced(reason string) error { return raise(wire.ConnectionForced, "%s", reason) }

// Expired implements amqpconn.Dialect.
func (c *connection) Expired() error { return raise(wire.UnauthorizedAccess, "credential expired") }

// RecheckConsumers implements amqpconn.Dialect.
func (c *connection) RecheckConsumers() error {
	for _, s := range c.sessions {
		for _, l := range s.links {
			if l.silent {
				continue
			}
			if err := l.end.recheck(); err != nil {
				l.detach(err)
			}
		}
	}
	return nil
}
