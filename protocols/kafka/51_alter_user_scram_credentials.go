package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// AlterUserScramCredentials (51): v0 (KIP-554).

// credentialChange holds a request's changes to one user. A nil verifier is a deletion.
type credentialChange struct {
	verifiers map[access.Mechanism]*access.Verifier
	err       error
}

// alterSCRAM sets and deletes verifiers, atomically for each user. It creates a missing user,
// without permissions. It checks the permission itself, because the response lists users and not
// the request's items.
func (c *call) alterSCRAM() {
	req := c.req.(*kmsg.AlterUserSCRAMCredentialsRequest)
	resp := req.ResponseKind().(*kmsg.AlterUserSCRAMCredentialsResponse)
	refused, changes := administrator(c), map[string]*credentialChange{}
	note := func(user string, number int8, up *kmsg.AlterUserSCRAMCredentialsRequestUpsertion) {
		if changes[user] == nil {
			changes[user] = &credentialChange{err: refused}
			resp.Results = append(resp.Results, kmsg.AlterUserSCRAMCredentialsResponseResult{User: user})
		}
		if change := changes[user]; change.err == nil {
			change.err = change.add(scramMechanisms[number], up)
		}
	}
	for _, d := range req.Deletions {
		note(d.Name, d.Mechanism, nil)
	}
	for i, up := range req.Upsertions {
		note(up.Name, up.Mechanism, &req.Upsertions[i])
	}
	c.conn.work.Go(func() {
		for i := range resp.Results {
			out := &resp.Results[i]
			err := changes[out.User].err
			if err == nil {
				err = c.server.opts.Logins.Table().SetVerifiers(c.conn.ctx, c.conn.account.user, out.User, changes[out.User].verifiers)
			}
			out.ErrorCode, out.ErrorMessage = c.code(err), errorMessage(err)
			if errtype.Is[*access.InvalidError](err) {
				out.ErrorCode = codeUnacceptableCredential
			}
		}
		c.respond(resp)
	})
}

// add records an upsert, or a deletion if up is nil.
func (ch *credentialChange) add(m access.Mechanism, up *kmsg.AlterUserSCRAMCredentialsRequestUpsertion) error {
	switch _, twice := ch.verifiers[m]; {
	case m == "":
		return &unfulfilledError{codeUnsupportedSASLMechanism, "the mechanism is neither SCRAM-SHA-256 nor SCRAM-SHA-512"}
	case twice:
		return &unfulfilledError{codeDuplicateResource, "the request changes a credential more than once"}
	case up != nil && len(up.SaltedPassword) != m.Hash()().Size():
		return &unfulfilledError{codeUnacceptableCredential, "the salted password does not have the length of the mechanism's hash"}
	case ch.verifiers == nil:
		ch.verifiers = map[access.Mechanism]*access.Verifier{}
	}
	ch.verifiers[m] = nil
	if up != nil {
		ch.verifiers[m] = new(access.NewVerifier(m, up.Salt, int(up.Iterations), up.SaltedPassword))
	}
	return nil
}
