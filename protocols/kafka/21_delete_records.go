package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// DeleteRecords (21): v0 to v2.
//
// v2 is flexible. Kafka Streams creates its repartition topics without retention and empties them
// with this request.

// upToHighWatermark is the offset that asks to delete all records.
const upToHighWatermark = -1

// deleteRecords moves the start of partitions forward, and responds once that is durable.
func (c *call) deleteRecords() {
	req := c.req.(*kmsg.DeleteRecordsRequest)
	resp := req.ResponseKind().(*kmsg.DeleteRecordsResponse)
	resp.Topics = make([]kmsg.DeleteRecordsResponseTopic, len(req.Topics))
	c.conn.work.Go(func() {
		behind := c.server.catchUp(c.conn.ctx) // another node may have shown the offset, or gained a worker
		for i, rt := range req.Topics {
			outs := make([]kmsg.DeleteRecordsResponseTopicPartition, len(rt.Partitions))
			c.server.inParallel(len(outs), func(j int) {
				rp, out, err := &rt.Partitions[j], &outs[j], behind
				out.Partition, out.LowWatermark = rp.Partition, -1
				if err == nil {
					out.LowWatermark, err = c.conn.trim(rt.Topic, rp.Partition, rp.Offset)
				}
				out.ErrorCode = c.code(err)
			})
			resp.Topics[i].Topic, resp.Topics[i].Partitions = rt.Topic, outs
		}
		c.respond(resp)
	})
}

// trim deletes a partition's records below offset and returns its new start, or -1 and an error.
func (c *connection) trim(name string, p int32, offset int64) (start int64, err error) {
	t, err := c.findManaged(access.Delete, name)
	if err != nil {
		return -1, err
	}
	if t.IsQueue() {
		return -1, &unfulfilledError{codePolicyViolation, "topic '" + name + "' is an AMQP queue; its messages stay until they are settled"}
	}
	sh, err := partition(t, p)
	if err != nil {
		return -1, err
	}
	first, next, err := c.server.opts.Store.Bounds(sh)
	switch {
	case err != nil:
		return -1, err
	case t.Compacts() && !t.Deletes():
		return -1, &unfulfilledError{codePolicyViolation, "the topic's cleanup.policy does not include delete"}
	case offset == upToHighWatermark:
		offset = next
	case offset < 0 || offset > next:
		return -1, &unfulfilledError{codeOffsetOutOfRange, "the partition has no such offset"}
	}
	if needed, err := c.server.opts.Topics.FirstNeeded(c.ctx, t); err != nil {
		return -1, err
	} else if offset > max(needed[p], first) {
		return -1, &unfulfilledError{codePolicyViolation, "AMQP workers, or the group that has replaced a queue, have not handled these records"}
	}
	if waiting, refusal, err := c.server.opts.Topics.FirstUndelivered(t); err != nil {
		return -1, err
	} else if offset > max(waiting[p], first) {
		return -1, &unfulfilledError{codePolicyViolation, refusal}
	}
	if err := c.server.opts.Topics.Truncate(c.ctx, t, sh, offset); err != nil {
		return -1, err
	}
	return min(max(first, offset), c.server.reportedEnd(sh, next)), nil
}
