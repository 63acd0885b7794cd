package kafka

import "github.com/twmb/franz-go/pkg/kmsg"

// DescribeAcls (29): v0 to v3. v1 has prefixed patterns (KIP-290), v2 is flexible, v3 knows users
// as resources, which have no ACLs here.

// describeACLs answers with the ACLs that pass a filter, grouped by their resource.
func (c *call) describeACLs() {
	req := c.req.(*kmsg.DescribeACLsRequest)
	resp := req.ResponseKind().(*kmsg.DescribeACLsResponse)
	match, err := c.aclFilter(kmsg.DeleteACLsRequestFilter{
		ResourceType: req.ResourceType, ResourceName: req.ResourceName, ResourcePatternType: req.ResourcePatternType,
		Principal: req.Principal, Host: req.Host, Operation: req.Operation, PermissionType: req.PermissionType,
	})
	if err != nil {
		c.respondWith(refusal{code(err), err.Error()})
		return
	}
	type pattern struct {
		of   kmsg.ACLResourceType
		kind kmsg.ACLResourcePatternType
		name string
	}
	table, places := c.server.opts.Logins.Table(), map[pattern]int{}
	table.CatchUp(c.conn.ctx)
	for _, a := range table.ACLs(c.conn.namespace, match) {
		b := bindingOf(a)
		key := pattern{b.ResourceType, b.ResourcePatternType, b.ResourceName}
		if _, seen := places[key]; !seen {
			places[key] = len(resp.Resources)
			resp.Resources = append(resp.Resources, kmsg.DescribeACLsResponseResource{ResourceType: key.of, ResourcePatternType: key.kind, ResourceName: key.name})
		}
		out := &resp.Resources[places[key]]
		out.ACLs = append(out.ACLs, kmsg.DescribeACLsResponseResourceACL{Principal: b.Principal, Host: b.Host, Operation: b.Operation, PermissionType: b.PermissionType})
	}
	c.respond(resp)
}
