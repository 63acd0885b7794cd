package mqtt

import (
	"crypto/rand"
	"crypto/sha256"

	"github.com/xdg-go/scram"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
)

// methods are those of enhanced authentication (4.12).
var methods = map[string]scram.HashGeneratorFcn{"SCRAM-SHA-256": scram.SHA256, "SCRAM-SHA-512": scram.SHA512}

// scramIterations is the least that RFC 7677 allows. The server computes them at each login.
const scramIterations = 4096

// challenge is a SCRAM exchange that waits for the client's proof.
type challenge struct {
	conversation *scram.ServerConversation
	account      account
	password     string
}

// authenticate runs the exchange that CONNECT began, and returns the properties for CONNACK.
func (c *connection) authenticate(first wire.Properties) (wire.Properties, error) {
	ch, err := c.sendChallenge(first)
	if err != nil {
		return nil, err
	}
	f, err := c.next()
	if err != nil {
		return nil, err
	}
	answer, err := c.decodeAuth(f, wire.ContinueAuthentication)
	if err != nil {
		return nil, err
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
	proof, err := c.verify(ch, answer)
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
		return nil, wire.Errorf(wire.ProtocolError, "AUTH does not continue the method that CONNECT named")
	}
	return p.Properties, nil
}

func (c *connection) sendChallenge(first wire.Properties) (*challenge, error) {
	hash := methods[c.method]
	if hash == nil {
		return nil, wire.Errorf(wire.BadAuthenticationMethod, "the methods are SCRAM-SHA-256 and SCRAM-SHA-512")
	}
	ch := new(challenge)
	server, err := hash.NewServer(func(name string) (scram.StoredCredentials, error) {
		return c.server.credentials(hash, name, ch)
	})
	if err != nil {
		return nil, err
	}
	ch.conversation = server.NewConversation()
	question, err := c.step(ch, first)
	if err == nil {
		c.write(&wire.Auth{Code: wire.ContinueAuthentication, Properties: question})
	}
	return ch, err
}

// credentials notes a user in the challenge and derives the user's keys. An unknown user gets a
// random password, so that the exchange does not tell which users exist.
func (s *Server) credentials(hash scram.HashGeneratorFcn, name string, ch *challenge) (scram.StoredCredentials, error) {
	var known bool
	ch.account = s.parseAccount(name)
	if ch.password, known = s.opts.Auth.Password(ch.account.user); !known {
		ch.password = rand.Text()
	}
	client, err := hash.NewClient(name, ch.password, "")
	if err != nil {
		return scram.StoredCredentials{}, err
	}
	salt := sha256.Sum256([]byte(name + s.secret))
	return client.GetStoredCredentialsWithError(scram.KeyFactors{Salt: string(salt[:]), Iters: scramIterations})
}

// verify checks the client's proof, and returns the server's.
func (c *connection) verify(ch *challenge, answer wire.Properties) (wire.Properties, error) {
	proof, err := c.step(ch, answer)
	if err != nil || !ch.conversation.Valid() || ch.account != c.account {
		return nil, errCredentials
	}
	return proof, c.admit(ch.account, ch.password)
}

func (c *connection) step(ch *challenge, in wire.Properties) (out wire.Properties, err error) {
	data, _ := in.Bytes(wire.AuthenticationData)
	reply, err := ch.conversation.Step(string(data))
	if err != nil || len(reply) > wire.MaxFieldSize {
		return nil, errCredentials
	}
	return out.AddString(wire.AuthenticationMethod, c.method).AddString(wire.AuthenticationData, reply), nil
}
