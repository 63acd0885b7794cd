package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// DescribeTopicPartitions (75): v0 (KIP-966).

// pagePartitionsMax bounds the partitions of one response, like Kafka's
// max.request.partition.size.limit.
const pagePartitionsMax = 2000

// describeTopicPartitions answers with one page of the topics' partitions, ordered by name.
func (c *call) describeTopicPartitions() {
	req := c.req.(*kmsg.DescribeTopicPartitionsRequest)
	resp := req.ResponseKind().(*kmsg.DescribeTopicPartitionsResponse)
	names, err := c.namesToDescribe(req)
	if err != nil {
		c.hangUp(err)
		return
	}
	var from kmsg.DescribeTopicPartitionsRequestCursor
	if req.Cursor != nil {
		from = *req.Cursor
	}
	start, found := slices.BinarySearch(names, from.Topic)
	invalid := req.Cursor != nil && (from.Partition < 0 || !found && len(req.Topics) > 0)
	if invalid {
		start = 0
	}
	nodes, capacity := c.server.placement(c.conn.net), min(max(req.ResponsePartitionLimit, 1), pagePartitionsMax)
	for _, name := range names[start:] {
		if capacity == 0 {
			resp.NextCursor = &kmsg.DescribeTopicPartitionsResponseNextCursor{Topic: name}
			break
		}
		out := kmsg.NewDescribeTopicPartitionsResponseTopic()
		t, err := c.conn.find(access.Describe, name)
		out.Topic, out.ErrorCode = &name, code(err)
		if invalid {
			out.ErrorCode = codeInvalidRequest
		}
		if out.ErrorCode != codeNone {
			resp.Topics = append(resp.Topics, out)
			continue
		}
		out.TopicID, out.IsInternal, out.AuthorizedOperations = t.ID, t.Internal, c.conn.topicOperations(t)
		p := int32(0)
		if name == from.Topic {
			p = from.Partition
		}
		for ; int(p) < len(t.Shards) && capacity > 0; p, capacity = p+1, capacity-1 {
			out.Partitions = append(out.Partitions, nodes.describePartition(t, p))
		}
		resp.Topics = append(resp.Topics, out)
		if int(p) < len(t.Shards) {
			resp.NextCursor = &kmsg.DescribeTopicPartitionsResponseNextCursor{Topic: name, Partition: p}
			break
		}
	}
	c.respond(resp)
}

// namesToDescribe returns the sorted names of the request's topics, or of all if it names none.
func (c *call) namesToDescribe(req *kmsg.DescribeTopicPartitionsRequest) (names []string, err error) {
	for _, rt := range req.Topics {
		names = append(names, rt.Topic)
	}
	if names == nil {
		var topics []*topic.Topic
		topics, err = c.conn.listed()
		for _, t := range topics {
			names = append(names, topic.KafkaName(t.Name))
		}
	}
	slices.Sort(names)
	return slices.Compact(names), err
}

func (p *placement) describePartition(t *topic.Topic, partition int32) kmsg.DescribeTopicPartitionsResponseTopicPartition {
	set, none := p.replicas(t, partition), []int32{}
	return kmsg.DescribeTopicPartitionsResponseTopicPartition{
		Partition: partition, LeaderID: set.all[0], LeaderEpoch: p.epoch, Replicas: set.all, ISR: set.inSync,
		EligibleLeaderReplicas: none, LastKnownELR: none, OfflineReplicas: set.offline,
	}
}
