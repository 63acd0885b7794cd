package kafka

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/protocols/kafka/wire"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

const (
	mechanismPlain  = "PLAIN"
	mechanismBearer = "OAUTHBEARER"
)

var mechanisms = []string{mechanismPlain, string(access.SCRAMSHA256), string(access.SCRAMSHA512), mechanismBearer}

// failedLoginDelay slows down a client that guesses passwords or retries at once. It is Kafka's
// connection.failed.authentication.delay.ms.
const failedLoginDelay = 100 * time.Millisecond

// saslExchange is the broker's side of a SASL mechanism. It responds to one client message. The
// identity is nil until the client is authenticated.
type saslExchange func(message []byte) (answer []byte, id *access.Identity, vhost string, err error)

// malformedError means that a SASL message has the wrong form. Its text may be sent to the client.
type malformedError struct{ error }

// newExchange returns the exchange of a mechanism, or nil if it is not supported.
func (c *connection) newExchange(mechanism string) saslExchange {
	switch m := access.Mechanism(mechanism); {
	case mechanism == mechanismPlain:
		return c.plain
	case mechanism == mechanismBearer:
		return c.bearer
	case m.Hash() != nil:
		return c.scram(m)
	}
	return nil
}

// splitLogin reads a name of the form "vhost:user" or "user".
func (c *connection) splitLogin(name string) (vhost, user string) {
	o := &c.server.opts
	return o.Logins.Table().SplitLogin(name, o.Vhost(c.net), o.Logins.Anonymous(c.client()).Host)
}

func (c *connection) plain(message []byte) ([]byte, *access.Identity, string, error) {
	name, password, err := wire.ParsePlain(message)
	if err != nil {
		return nil, nil, "", &malformedError{err}
	}
	o := &c.server.opts
	id, vhost, err := access.LoginWithVhost(o.Logins, name, password, o.Vhost(c.net), c.client())
	return nil, &id, vhost, err
}

// bearer handles OAUTHBEARER, and rejects an invalid token immediately. RFC 7628 has an additional
// round for that, which some clients mistake for success.
func (c *connection) bearer(message []byte) ([]byte, *access.Identity, string, error) {
	b, err := wire.ParseBearer(message)
	if err != nil {
		return nil, nil, "", &malformedError{err}
	}
	id, err := c.server.opts.Logins.Token(b.Token, c.client())
	if err == nil && b.User != "" && b.User != id.Name && access.TokenPrefix+b.User != id.Name {
		err = &malformedError{errors.New("the authorization id must be empty or the name in the token")}
	}
	return nil, &id, cmp.Or(b.Vhost, c.server.opts.Vhost(c.net)), err
}

func (c *connection) scram(m access.Mechanism) saslExchange {
	var vhost string
	conversation := c.server.opts.Logins.SCRAM(m, c.client(), func(sent string) (user string) {
		vhost, user = c.splitLogin(sent)
		return user
	})
	return func(message []byte) ([]byte, *access.Identity, string, error) {
		answer, id, err := conversation.Step(message)
		return answer, id, vhost, err
	}
}

// step passes a message to the current exchange, and logs the client in after the last message. The
// error may be sent to the client, whose connection must then end.
func (c *connection) step(message []byte) (answer []byte, err error) {
	answer, id, vhost, err := c.login.exchange(message)
	switch logins := c.server.opts.Logins; {
	case errtype.Is[*malformedError](err):
		unnamed := logins.Anonymous(c.client())
		unnamed.Name = ""
		logins.Table().LogRefusedIdentity(unnamed, err)
	case errors.Is(err, access.ErrUndecided):
		return nil, access.ErrUndecided
	case err != nil:
		err = errors.New("invalid credentials; the broker's log has the reason")
	case id == nil:
		return answer, nil
	default:
		c.login.exchange, c.login.bare, c.login.withSASL = nil, false, true
		if err = c.enter(*id, vhost); errors.Is(err, access.ErrUndecided) {
			return nil, access.ErrUndecided
		} else if errtype.Is[*access.NotFoundError](err) {
			err = &access.VhostRefusedError{User: id.Name, Vhost: vhost} // hides which vhosts exist
		}
	}
	if err != nil {
		select {
		case <-time.After(failedLoginDelay):
		case <-c.ctx.Done():
		}
		return nil, &loginError{fmt.Errorf("Authentication failed: %w", err)} //lint:ignore ST1005 clients look for Kafka's words
	}
	return answer, nil
}

// readBare reads and answers one SASL message after SaslHandshake v0. Such a message has only a
// length prefix, and a failure can be reported only by closing the connection.
func (c *connection) readBare() error {
	c.extend(c.server.opts.Limits.StallTimeout)
	var head [4]byte
	if _, err := io.ReadFull(c.in, head[:]); err != nil {
		return err
	}
	size := binary.BigEndian.Uint32(head[:])
	if size > loginBytesMax {
		return requestErrorf("a SASL message has %d bytes; at most %d are allowed", size, loginBytesMax)
	}
	message := make([]byte, size)
	if _, err := io.ReadFull(c.in, message); err != nil {
		return err
	}
	answer, err := c.step(message)
	if err != nil {
		return err
	}
	cl := &call{server: c.server, conn: c}
	c.enqueue(cl, 0)
	cl.respondParts([][]byte{append(binary.BigEndian.AppendUint32(nil, uint32(len(answer))), answer...)}, len(answer), nil)
	return nil
}
