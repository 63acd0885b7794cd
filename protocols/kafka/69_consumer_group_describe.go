package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// ConsumerGroupDescribe (69): v0 and v1 (KIP-848). v1 returns each member's protocol (KIP-1099).

// consumerGroupDescribe describes the groups that use the new protocol. A classic group is "not
// found", and clients then ask DescribeGroups.
func (c *call) consumerGroupDescribe() {
	req := c.req.(*kmsg.ConsumerGroupDescribeRequest)
	resp := req.ResponseKind().(*kmsg.ConsumerGroupDescribeResponse)
	for _, name := range distinct(req.Groups) {
		d, err := c.describeManaged(name, group.Consumer)
		out := kmsg.ConsumerGroupDescribeResponseGroup{
			ErrorCode: c.code(err), ErrorMessage: errorMessage(err), Group: name, State: d.State.String(),
			Epoch: d.Epoch, AssignmentEpoch: d.Epoch, AssignorName: d.Protocol, AuthorizedOperations: notAsked,
		}
		if err == nil && req.IncludeAuthorizedOperations {
			out.AuthorizedOperations = c.conn.groupOperations(name)
		}
		for _, m := range d.Members {
			member := kmsg.ConsumerGroupDescribeResponseGroupMember{
				MemberID: m.ID, InstanceID: textOrNull(m.InstanceID), RackID: textOrNull(m.Rack), MemberEpoch: m.Epoch,
				ClientID: m.ClientID, ClientHost: m.Host, SubscribedTopics: m.Topics, SubscribedTopicRegex: textOrNull(m.Pattern),
				Assignment: c.describeAssignment(m.Assigned), TargetAssignment: c.describeAssignment(m.Target),
			}
			if !m.Classic {
				member.MemberType = 1
			}
			out.Members = append(out.Members, member)
		}
		resp.Groups = append(resp.Groups, out)
	}
	c.respond(resp)
}

// describeManaged describes a group of one type. With an error the group is Dead.
func (c *call) describeManaged(name string, kind group.Type) (d group.Description, err error) {
	if err = c.conn.allowGroup(access.Describe, name); err == nil {
		d, err = c.server.opts.Groups.Describe(c.conn.namespace, name)
	}
	switch {
	case err != nil:
	case d.State == group.Dead:
		err = &group.NotFoundError{Group: name}
	case d.Type != kind:
		err = &group.TypeError{Group: name, Type: d.Type}
	default:
		return d, nil
	}
	return group.Description{State: group.Dead}, err
}

// describeAssignment leaves out the topics that the client may not describe.
func (c *call) describeAssignment(sorted []group.TopicPartition) (a kmsg.Assignment) {
	for id, numbers := range group.ByTopic(sorted) {
		if t, err := c.server.opts.Topics.FindID(id); err == nil && c.conn.sees(t) {
			a.TopicPartitions = append(a.TopicPartitions, kmsg.AssignmentTopicPartition{TopicID: id, Topic: topic.KafkaName(t.Name), Partitions: numbers})
		}
	}
	return a
}
