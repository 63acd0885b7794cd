package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// ElectLeaders (43): v0 to v2. v1 adds unclean elections (KIP-460), v2 is flexible.

// electLeaders responds that no election is needed, because a partition's leader is always alive
// and is its first replica. As in Kafka, a request for all partitions lists only those that needed
// an election.
func (c *call) electLeaders() {
	req := c.req.(*kmsg.ElectLeadersRequest)
	resp := req.ResponseKind().(*kmsg.ElectLeadersResponse)
	if req.ElectionType != 0 && req.ElectionType != 1 {
		resp.ErrorCode = codeInvalidRequest
		c.respond(resp)
		return
	}
	for _, rt := range req.Topics {
		out := kmsg.ElectLeadersResponseTopic{Topic: rt.Topic}
		t, err := c.conn.find(access.Describe, rt.Topic)
		for _, p := range rt.Partitions {
			result := codeElectionNotNeeded
			if err != nil {
				result = code(err)
			} else if _, ok := t.Partition(p); !ok {
				result = codeUnknownTopicOrPartition
			}
			out.Partitions = append(out.Partitions, kmsg.ElectLeadersResponseTopicPartition{Partition: p, ErrorCode: result})
		}
		resp.Topics = append(resp.Topics, out)
	}
	c.respond(resp)
}
