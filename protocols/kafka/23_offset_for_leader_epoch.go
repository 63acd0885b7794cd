package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// OffsetForLeaderEpoch (23): v0 to v4.
//
// v1 returns the epoch, v2 has the epoch that the client knows (KIP-320), v3 the replica that asks,
// v4 is flexible. Consumers send it after a leader change, to detect whether records that they have
// read were truncated.

func (c *call) offsetForLeaderEpoch() {
	req := c.req.(*kmsg.OffsetForLeaderEpochRequest)
	resp := req.ResponseKind().(*kmsg.OffsetForLeaderEpochResponse)
	c.readCaughtUp(unsurePause, func(err error) {
		c.fillEpochEnds(req, resp, err)
		c.respond(resp)
	})
}

// fillEpochEnds fills in the response. If unsure is not nil, it says why this node may be behind.
// An end that is too low would tell the consumer that records were truncated.
func (c *call) fillEpochEnds(req *kmsg.OffsetForLeaderEpochRequest, resp *kmsg.OffsetForLeaderEpochResponse, unsure error) {
	resp.Topics = make([]kmsg.OffsetForLeaderEpochResponseTopic, len(req.Topics))
	for i := range req.Topics {
		rt, out := &req.Topics[i], &resp.Topics[i]
		out.Topic = rt.Topic
		out.Partitions = make([]kmsg.OffsetForLeaderEpochResponseTopicPartition, len(rt.Partitions))
		for j := range rt.Partitions {
			po := &out.Partitions[j]
			po.Default()
			po.Partition = rt.Partitions[j].Partition
			if unsure != nil {
				po.ErrorCode = codeNotLeaderOrFollower
				continue
			}
			c.fillEpochEnd(rt.Topic, &rt.Partitions[j], po)
		}
	}
}

func (c *call) fillEpochEnd(name string, rp *kmsg.OffsetForLeaderEpochRequestTopicPartition, out *kmsg.OffsetForLeaderEpochResponseTopicPartition) {
	t, err := c.conn.find(access.Describe, name)
	var sh logstore.Shard
	if err == nil {
		sh, err = partition(t, rp.Partition)
	}
	var b bounds
	if err == nil {
		b, err = c.server.bounds(t, rp.Partition)
	}
	if err != nil {
		out.ErrorCode = c.code(err)
		return
	}
	if out.ErrorCode = c.server.checkEpoch(rp.CurrentLeaderEpoch); out.ErrorCode != codeNone {
		return
	}
	epochs := c.server.opts.Epochs
	if epochs.IsOfOtherRestore(rp.LeaderEpoch) {
		c.server.noteReusedOffsets(t, "has read from an earlier restore, whose records the gap may not cover")
	}
	if asked := rp.LeaderEpoch; asked >= 0 && (asked <= epochs.Current() || c.server.isClustered()) {
		out.LeaderEpoch, out.EndOffset = min(asked, epochs.Current()), epochs.Of(sh).EndOf(asked, b.next)
	}
}
