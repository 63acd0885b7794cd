package kafka

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// ListGroups (16): v0 to v5. v3 is flexible, v4 has states and filters by them (KIP-518), v5 types
// (KIP-848).

// listGroups lists the groups that the client may describe, filtered by state and type. An empty
// filter matches all groups.
func (c *call) listGroups() {
	req := c.req.(*kmsg.ListGroupsRequest)
	resp := req.ResponseKind().(*kmsg.ListGroupsResponse)
	all, err := c.server.opts.Groups.List(c.conn.namespace)
	resp.ErrorCode = c.code(err)
	for _, g := range all {
		asked := asksFor(req.StatesFilter, g.State.String()) && asksFor(req.TypesFilter, g.Type.String())
		if asked && c.conn.principal().May(access.Describe, access.Group(g.Group)) {
			resp.Groups = append(resp.Groups, kmsg.ListGroupsResponseGroup{Group: g.Group, ProtocolType: g.ProtocolType, GroupState: g.State.String(), GroupType: g.Type.String()})
		}
	}
	c.respond(resp)
}

// asksFor reports whether a filter matches a name, ignoring case. An empty filter matches all.
func asksFor(filter []string, name string) bool {
	return len(filter) == 0 || slices.ContainsFunc(filter, func(f string) bool { return strings.EqualFold(f, name) })
}
