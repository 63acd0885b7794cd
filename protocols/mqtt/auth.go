package mqtt

import (
	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// challenge is an enhanced authentication (4.12) by SCRAM that waits for the client's proof.
type challenge struct {
	conversation access.Conversation
	account      account
}

// authenticate runs the exchange that CONNECT began, and returns the properties for CONNACK.
func (c *connection) authenticate(first wire.Properties) (*access.Identity, wire.Properties, error) {
	ch, err := c.sendChallenge(first)
	if err != nil {
		return nil, nil, err
	}
	f, err := c.next()
	if err != nil {
		return nil, nil, err
	}
	answer, err := c.decodeAuth(f, wire.ContinueAuthentication)
	if err != nil {
		return nil, nil, err
	}
	c.account = ch.account
	return c.verify(ch, answer)
}

// reauthenticate handles an AUTH packet of a connected client.
func (c *connection) reauthenticate(f wire.Frame) error {
	ch := c.challenge
	if ch == nil {
		first, err := c.decodeAuth(f, wire.Reauthenticate)
		if err == nil {
			c.challenge, err = c.sendChallenge(first)
		}
		return err
	}
	c.challenge = nil
	answer, err := c.decodeAuth(f, wire.ContinueAuthentication)
	if err != nil {
		return err
	}
	_, proof, err := c.verify(ch, answer)
	if err == nil {
		c.write(&wire.Auth{Properties: proof})
	}
	return err
}

func (c *connection) decodeAuth(f wire.Frame, want wire.Code) (wire.Properties, error) {
	if f.Type != wire.AUTH {
		return nil, wire.Errorf(wire.ProtocolError, "%v came before the authentication was complete", f.Type)
	}
	var p wire.Auth
	if err := p.Decode(f); err != nil {
		return nil, err
	}
	if method, _ := p.Properties.Bytes(wire.AuthenticationMethod); c.method == "" || string(method) != c.method || p.Code != want {
		return nil, wire.Errorf(wire.ProtocolError, "AUTH must use the same authentication method as CONNECT")
	}
	return p.Properties, nil
}

func (c *connection) sendChallenge(first wire.Properties) (*challenge, error) {
	mechanism, ch := access.Mechanism(c.method), new(challenge)
	if mechanism.Hash() == nil {
		return nil, wire.Errorf(wire.BadAuthenticationMethod, "unsupported authentication method; use SCRAM-SHA-256 or SCRAM-SHA-512")
	}
	ch.conversation = c.server.opts.Logins.SCRAM(mechanism, c.asClient(), func(sent string) string {
		ch.account = c.parseAccount(sent)
		return ch.account.user
	})
	_, question, err := c.step(ch, first)
	if err == nil {
		c.write(&wire.Auth{Code: wire.ContinueAuthentication, Properties: question})
	}
	return ch, err
}

// verify checks the client's proof, and returns the server's.
func (c *connection) verify(ch *challenge, answer wire.Properties) (*access.Identity, wire.Properties, error) {
	id, proof, err := c.step(ch, answer)
	if err == nil && (id == nil || ch.account != c.account) {
		return nil, nil, errCredentials
	}
	return id, proof, err
}

func (c *connection) step(ch *challenge, in wire.Properties) (id *access.Identity, out wire.Properties, err error) {
	data, _ := in.Bytes(wire.AuthenticationData)
	reply, id, err := ch.conversation.Step(data)
	if err != nil {
		return nil, nil, loginRefusal(err)
	}
	if len(reply) > wire.MaxFieldSize {
		return nil, nil, errCredentials
	}
	return id, out.AddString(wire.AuthenticationMethod, c.method).AddString(wire.AuthenticationData, string(reply)), nil
}
