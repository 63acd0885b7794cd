package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// DeleteAcls (31): v0 to v3. v1 has prefixed patterns (KIP-290), v2 is flexible.

// deleteACLs deletes the ACLs that match any filter in one transaction, so that a client never
// keeps an allow whose deny was already deleted. Each deleted ACL is reported under the first
// filter that matches it.
func (c *call) deleteACLs() {
	req := c.req.(*kmsg.DeleteACLsRequest)
	resp := req.ResponseKind().(*kmsg.DeleteACLsResponse)
	c.conn.work.Go(func() {
		filters, errs := make([]func(access.ACL) bool, len(req.Filters)), make([]error, len(req.Filters))
		for i, f := range req.Filters {
			filters[i], errs[i] = c.aclFilter(f)
		}
		first := func(a access.ACL) int {
			return slices.IndexFunc(filters, func(match func(access.ACL) bool) bool { return match != nil && match(a) })
		}
		deleted, stored := c.server.opts.Logins.Table().DeleteACLs(c.conn.ctx, c.conn.account.user, c.conn.namespace,
			func(a access.ACL) bool { return first(a) >= 0 })
		for _, err := range errs {
			if err == nil {
				err = stored
			}
			resp.Results = append(resp.Results, kmsg.DeleteACLsResponseResult{ErrorCode: c.code(err), ErrorMessage: errorMessage(err)})
		}
		for _, a := range deleted {
			out := &resp.Results[first(a)]
			out.MatchingACLs = append(out.MatchingACLs, bindingOf(a))
		}
		c.respond(resp)
	})
}
