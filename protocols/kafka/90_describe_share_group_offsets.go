package kafka

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// DescribeShareGroupOffsets (90): v0 and v1 (KIP-932). v1 returns the lag (KIP-1226).

// describeShareGroupOffsets responds with how far share groups have settled their partitions.
func (c *call) describeShareGroupOffsets() {
	req := c.req.(*kmsg.DescribeShareGroupOffsetsRequest)
	resp := req.ResponseKind().(*kmsg.DescribeShareGroupOffsetsResponse)
	c.conn.work.Go(func() {
		ctx, cancel := c.commitContext()
		defer cancel()
		behind, seen := c.server.catchUp(ctx), named[string]{}
		for _, g := range req.Groups {
			if seen.repeats(g.GroupID) {
				continue
			}
			out := kmsg.DescribeShareGroupOffsetsResponseGroup{GroupID: g.GroupID}
			positions, err := c.sharePositions(ctx, g.GroupID, behind)
			out.ErrorCode, out.ErrorMessage = c.code(err), errorMessage(err)
			if err == nil {
				out.Topics = c.describePositions(g.Topics, positions)
			}
			resp.Groups = append(resp.Groups, out)
		}
		c.respond(resp)
	})
}

// sharePositions returns a share group's positions, or none if the name is not a share group's.
// behind says why this node could not catch up with the others.
func (c *call) sharePositions(ctx context.Context, name string, behind error) (map[topic.ID][]queue.SharePosition, error) {
	if err := cmp.Or(c.conn.allowShareGroup(access.Describe, name), behind); err != nil {
		return nil, err
	}
	if _, err := c.server.opts.Groups.IsShareGroup(c.conn.namespace, name); code(err) == codeGroupIDNotFound {
		return nil, nil
	}
	return c.server.opts.Queues.SharePositions(ctx, c.conn.namespace, name)
}

// describePositions fills in the response for the requested partitions. nil means all partitions.
func (c *call) describePositions(asked []kmsg.DescribeShareGroupOffsetsRequestGroupTopic, positions map[topic.ID][]queue.SharePosition) (topics []kmsg.DescribeShareGroupOffsetsResponseGroupTopic) {
	if asked == nil {
		for id, parts := range positions {
			if t, err := c.server.opts.Topics.FindID(id); err == nil && c.conn.sees(t) {
				all := kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: topic.KafkaName(t.Name)}
				for part := range parts {
					all.Partitions = append(all.Partitions, int32(part))
				}
				asked = append(asked, all)
			}
		}
	}
	for _, in := range asked {
		out := kmsg.DescribeShareGroupOffsetsResponseGroupTopic{Topic: in.Topic}
		t, err := c.conn.find(access.Describe, in.Topic)
		if err == nil {
			out.TopicID = t.ID
		}
		for _, part := range in.Partitions {
			p := kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{Partition: part, StartOffset: -1, Lag: -1}
			if known := positions[out.TopicID]; part >= 0 && int(part) < len(known) {
				p.StartOffset, p.Lag = known[part].Start, known[part].Lag
			} else if isDenied(err) { // a missing topic simply has no offsets
				p.ErrorCode, p.ErrorMessage = c.code(err), errorMessage(err)
			}
			out.Partitions = append(out.Partitions, p)
		}
		topics = append(topics, out)
	}
	return topics
}
