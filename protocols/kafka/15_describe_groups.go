package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/group"
)

// DescribeGroups (15): v0 to v6. v3 can request the authorized operations (KIP-430), v4 has static
// members (KIP-345), v5 is flexible, v6 returns an error for a missing group (KIP-1043), which
// earlier versions show in the state Dead.

// notAsked is the value of AuthorizedOperations if the client has not asked for that field.
const notAsked = -1 << 31

func (c *call) describeGroups() {
	req := c.req.(*kmsg.DescribeGroupsRequest)
	resp := req.ResponseKind().(*kmsg.DescribeGroupsResponse)
	req.Groups = distinct(req.Groups)
	resp.Groups = make([]kmsg.DescribeGroupsResponseGroup, len(req.Groups))
	for i, name := range req.Groups {
		out := &resp.Groups[i]
		out.Group, out.AuthorizedOperations = name, notAsked
		var d group.Description
		err := c.conn.allowGroup(access.Describe, name)
		if err == nil {
			d, err = c.server.opts.Groups.Describe(c.conn.namespace, name)
		}
		d = inClassicTerms(d)
		if err == nil && d.State == group.Dead && req.Version >= 6 {
			err = &group.NotFoundError{Group: name}
		}
		out.State = d.State.String()
		if err != nil {
			out.ErrorCode, out.ErrorMessage = c.code(err), errorMessage(err)
			out.State = group.Dead.String()
			continue
		}
		out.ProtocolType, out.Protocol = d.ProtocolType, d.Protocol
		if req.IncludeAuthorizedOperations {
			out.AuthorizedOperations = c.conn.groupOperations(name)
		}
		for _, m := range d.Members {
			out.Members = append(out.Members, kmsg.DescribeGroupsResponseGroupMember{MemberID: m.ID, InstanceID: textOrNull(m.InstanceID), ClientID: m.ClientID,
				ClientHost: m.Host, ProtocolMetadata: m.Metadata, MemberAssignment: m.Assignment})
		}
	}
	c.respond(resp)
}

// inClassicTerms lets older tools show a consumer group with the new protocol. Those tools know
// neither its two rebalancing states nor share groups.
//
// DEVIATES: Kafka calls such a consumer group Dead.
func inClassicTerms(d group.Description) group.Description {
	switch {
	case d.Type == group.Share:
		return group.Description{State: group.Dead}
	case d.State == group.Assigning || d.State == group.Reconciling:
		d.State = group.CompletingRebalance
	}
	return d
}
