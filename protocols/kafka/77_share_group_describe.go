package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/group"
)

// ShareGroupDescribe (77): v1 (KIP-932).

func (c *call) shareGroupDescribe() {
	req := c.req.(*kmsg.ShareGroupDescribeRequest)
	resp := req.ResponseKind().(*kmsg.ShareGroupDescribeResponse)
	for _, name := range distinct(req.GroupIDs) {
		d, err := c.describeManaged(name, group.Share)
		out := kmsg.NewShareGroupDescribeResponseGroup()
		out.ErrorCode, out.ErrorMessage, out.GroupID, out.GroupState = c.code(err), errorMessage(err), name, d.State.String()
		out.GroupEpoch, out.AssignmentEpoch, out.Assignor = d.Epoch, d.Epoch, d.Protocol
		if err == nil && req.IncludeAuthorizedOperations {
			out.AuthorizedOperations = c.conn.groupOperations(name)
		}
		for _, m := range d.Members {
			out.Members = append(out.Members, c.describeShareMember(&m))
		}
		resp.Groups = append(resp.Groups, out)
	}
	c.respond(resp)
}

func (c *call) describeShareMember(m *group.Member) kmsg.ShareGroupDescribeResponseGroupMember {
	out := kmsg.ShareGroupDescribeResponseGroupMember{
		MemberID: m.ID, RackID: textOrNull(m.Rack), MemberEpoch: m.Epoch, ClientID: m.ClientID, ClientHost: m.Host, SubscribedTopicNames: m.Topics,
	}
	for _, t := range c.describeAssignment(m.Assigned).TopicPartitions {
		out.Assignment.TopicPartitions = append(out.Assignment.TopicPartitions, kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition(t))
	}
	return out
}
