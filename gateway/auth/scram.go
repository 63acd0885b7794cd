package auth

import (
	"context"
	"errors"

	"github.com/xdg-go/scram"
	"github.com/xdg-go/stringprep"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// scramMessageMax limits the size of a client's message. A message with the longest name needs less
// than half of that.
const scramMessageMax = 4096

var errMechanism = errors.New("the SCRAM mechanism is unknown")

type conversation struct {
	logins *Logins
	client access.Client
	server *scram.ServerConversation // nil for an unknown mechanism
	user   string
	real   bool // the verifier is the user's, and not a decoy
	first  transcript
}

// SCRAM implements access.Logins.
func (l *Logins) SCRAM(m access.Mechanism, c access.Client, user func(sent string) string) access.Conversation {
	conv := &conversation{logins: l, client: c}
	if m.Hash() == nil {
		return conv
	}
	server, _ := scram.HashGeneratorFcn(m.Hash()).NewServer(func(sent string) (scram.StoredCredentials, error) {
		// A stale verifier cannot be replaced during the exchange, so every login catches up first.
		l.table.CatchUp(context.Background())
		conv.user = user(sent)
		var v access.Verifier
		v, conv.real = l.verifier(derivation{conv.user, m, c.SASLprep})
		conv.first = transcript{mechanism: m, verifier: v}
		return scram.StoredCredentials{
			KeyFactors: scram.KeyFactors{Salt: string(v.Salt), Iters: v.Rounds}, StoredKey: v.StoredKey, ServerKey: v.ServerKey,
		}, nil
	})
	conv.server = server.NewConversation()
	return conv
}

// Step implements access.Conversation.
func (c *conversation) Step(message []byte) ([]byte, *access.Identity, error) {
	if c.server == nil {
		return nil, nil, errMechanism
	}
	if len(message) > scramMessageMax {
		return nil, nil, c.logins.logged(c.user, c.client, ErrCredentials)
	}
	answer, err := c.server.Step(string(message))
	valid := err == nil && c.server.Valid()
	if err != nil {
		answer, valid = c.first.finishRepeatedNonce(string(message))
		c.first = transcript{} // only one attempt is allowed
	}
	switch {
	case err == nil && !c.server.Done():
		c.first.clientFirst, c.first.serverFirst = string(message), answer
		return []byte(answer), nil, nil
	case !valid || !c.real:
		return nil, nil, c.logins.logged(c.user, c.client, ErrCredentials)
	}
	id, err := c.logins.admit(c.user, c.client)
	if err != nil {
		return nil, nil, err
	}
	return []byte(answer), &id, nil
}

// derivation identifies a verifier that is derived from a plain text password in the settings file.
type derivation struct {
	user      string
	mechanism access.Mechanism
	prepared  bool
}

// verifier returns a user's verifier. An unknown user, or a user with only a hash, gets a decoy
// with a stable salt, so that the exchange does not reveal which users exist.
func (l *Logins) verifier(d derivation) (v access.Verifier, real bool) {
	u, known := l.table.User(d.user)
	if v, has := u.Verifiers[d.mechanism]; has {
		return v, true
	}
	salt := l.file.digest(string(d.mechanism) + d.user)
	password, inClear := l.file.Password(d.user)
	if !known || !inClear || !u.Fixed && u.Hash != guestHash {
		return access.NewVerifier(d.mechanism, salt[:], access.RoundsMin, randomBytes(len(salt))), false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	v, has := l.derived[d]
	if !has {
		if prepared, err := stringprep.SASLprep.Prepare(password); d.prepared && err == nil {
			password = prepared
		}
		v = deriveVerifier(d.mechanism, password, salt[:], access.RoundsMin)
		l.derived[d] = v
	}
	return v, true
}
