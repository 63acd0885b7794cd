package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/group"
)

// ShareGroupHeartbeat (76): v1 (KIP-932). v0 was a preview.

// shareGroupHeartbeat lets a member join, stay or leave. Each member gets all partitions.
func (c *call) shareGroupHeartbeat() {
	req := c.req.(*kmsg.ShareGroupHeartbeatRequest)
	if req.MemberID == "" {
		c.respondWith(refusal{codeInvalidRequest, "the heartbeat has no member id"})
		return
	}
	beat := &group.HeartbeatRequest{
		Group: req.GroupID, Type: group.Share, MemberID: req.MemberID, Epoch: req.MemberEpoch, Rack: req.RackID, Topics: req.SubscribedTopicNames,
	}
	c.memberHeartbeat(beat, func(res group.HeartbeatResult) kmsg.Response {
		resp := req.ResponseKind().(*kmsg.ShareGroupHeartbeatResponse)
		resp.MemberID, resp.MemberEpoch, resp.HeartbeatIntervalMillis = &res.MemberID, res.Epoch, int32(res.Interval.Milliseconds())
		if res.Assignment == nil {
			return resp
		}
		resp.Assignment = &kmsg.ShareGroupHeartbeatResponseAssignment{}
		for id, numbers := range group.ByTopic(res.Assignment) {
			t := kmsg.ShareGroupHeartbeatResponseAssignmentTopicPartition{TopicID: id, Partitions: numbers}
			resp.Assignment.TopicPartitions = append(resp.Assignment.TopicPartitions, t)
		}
		return resp
	})
}
