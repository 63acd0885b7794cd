package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// CreateAcls (30): v0 to v3. v1 has prefixed patterns (KIP-290), v2 is flexible.

// createACLs adds the valid ACLs of a request in one transaction, and answers once it is durable.
func (c *call) createACLs() {
	req := c.req.(*kmsg.CreateACLsRequest)
	resp := req.ResponseKind().(*kmsg.CreateACLsResponse)
	c.conn.work.Go(func() {
		var valid []access.ACL
		errs := make([]error, len(req.Creations))
		for i := range req.Creations {
			var a access.ACL
			if a, errs[i] = c.aclOf(&req.Creations[i]); errs[i] == nil {
				valid = append(valid, a)
			}
		}
		stored := c.server.opts.Logins.Table().AddACLs(c.conn.ctx, c.conn.account.user, valid)
		for _, err := range errs {
			if err == nil {
				err = stored
			}
			resp.Results = append(resp.Results, kmsg.CreateACLsResponseResult{ErrorCode: c.code(err), ErrorMessage: errorMessage(err)})
		}
		c.respond(resp)
	})
}
