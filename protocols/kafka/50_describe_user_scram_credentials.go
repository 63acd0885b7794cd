package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// DescribeUserScramCredentials (50): v0 (KIP-554).

// scramMechanisms holds the mechanisms by Kafka's numbers.
var scramMechanisms = map[int8]access.Mechanism{1: access.SCRAMSHA256, 2: access.SCRAMSHA512}

// describeSCRAM answers with the mechanisms and rounds of the verifiers that the log holds: those
// of the named users, or of all who have one.
func (c *call) describeSCRAM() {
	req := c.req.(*kmsg.DescribeUserSCRAMCredentialsRequest)
	resp := req.ResponseKind().(*kmsg.DescribeUserSCRAMCredentialsResponse)
	table := c.server.opts.Logins.Table()
	table.CatchUp(c.conn.ctx)
	if len(req.Users) == 0 {
		for _, u := range table.Users() {
			if len(u.Verifiers) > 0 {
				resp.Results = append(resp.Results, credentialsOf(u.Name, u))
			}
		}
	}
	places := map[string]int{}
	for _, asked := range req.Users {
		if i, seen := places[asked.Name]; seen {
			resp.Results[i] = kmsg.DescribeUserSCRAMCredentialsResponseResult{
				User: asked.Name, ErrorCode: codeDuplicateResource, ErrorMessage: textOrNull("the request has the user more than once"),
			}
			continue
		}
		u, _ := table.User(asked.Name)
		places[asked.Name], resp.Results = len(resp.Results), append(resp.Results, credentialsOf(asked.Name, u))
	}
	c.respond(resp)
}

func credentialsOf(name string, u access.User) kmsg.DescribeUserSCRAMCredentialsResponseResult {
	out := kmsg.DescribeUserSCRAMCredentialsResponseResult{User: name}
	for _, m := range access.Mechanisms {
		if v, has := u.Verifiers[m]; has {
			out.CredentialInfos = append(out.CredentialInfos, kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo{
				Mechanism: keyOf(scramMechanisms, m), Iterations: int32(v.Rounds),
			})
		}
	}
	if out.CredentialInfos == nil {
		out.ErrorCode, out.ErrorMessage = codeResourceNotFound, textOrNull("the log holds no SCRAM credential of this user")
	}
	return out
}
