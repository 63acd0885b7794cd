package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// DescribeUserScramCredentials (50): v0 (KIP-554).

var scramMechanisms = map[int8]access.Mechanism{1: access.SCRAMSHA256, 2: access.SCRAMSHA512}

// describeSCRAM responds with the mechanisms and iteration counts of the stored verifiers, for the
// named users or for all users that have one.
func (c *call) describeSCRAM() {
	req := c.req.(*kmsg.DescribeUserSCRAMCredentialsRequest)
	resp := req.ResponseKind().(*kmsg.DescribeUserSCRAMCredentialsResponse)
	users, err := c.scramUsers(req)
	if err != nil {
		c.refuseWith(err)
		return
	}
	if len(req.Users) == 0 {
		for _, u := range users {
			if len(u.Verifiers) > 0 {
				resp.Results = append(resp.Results, credentialsOf(u.Name, u))
			}
		}
	}
	places := map[string]int{}
	for n, asked := range req.Users {
		if i, seen := places[asked.Name]; seen {
			resp.Results[i] = kmsg.DescribeUserSCRAMCredentialsResponseResult{
				User: asked.Name, ErrorCode: codeDuplicateResource, ErrorMessage: textOrNull("the request has the user more than once"),
			}
			continue
		}
		places[asked.Name], resp.Results = len(resp.Results), append(resp.Results, credentialsOf(asked.Name, users[n]))
	}
	c.respond(resp)
}

// scramUsers returns a user for each name in the request, or all users if it has no names. A client
// without a login may ask while the log holds no user, because there is nothing to hide then.
func (c *call) scramUsers(req *kmsg.DescribeUserSCRAMCredentialsRequest) ([]access.User, error) {
	users := make([]access.User, len(req.Users))
	if c.server.opts.Logins == nil {
		return users, nil
	}
	table := c.server.opts.Logins.Table()
	table.CatchUp(c.conn.ctx)
	if len(req.Users) == 0 {
		users = table.Users()
	}
	for i, asked := range req.Users {
		users[i], _ = table.User(asked.Name)
	}
	return users, operator(c) // The first user may have been stored since the request was checked.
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
