package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/transaction"
)

// AddPartitionsToTxn (24): v0 to v3.
//
// v2 adds PRODUCER_FENCED, v3 is flexible. Later versions are for requests between brokers.

// addPartitionsToTxn adds all partitions to the producer's transaction, or none.
func (c *call) addPartitionsToTxn() {
	req := c.req.(*kmsg.AddPartitionsToTxnRequest)
	resp := req.ResponseKind().(*kmsg.AddPartitionsToTxnResponse)
	var partitions []transaction.Partition
	var good []*int16 // the error codes of the valid partitions
	failed := false
	resp.Topics = make([]kmsg.AddPartitionsToTxnResponseTopic, len(req.Topics))
	for i, rt := range req.Topics {
		out := make([]kmsg.AddPartitionsToTxnResponseTopicPartition, len(rt.Partitions))
		resp.Topics[i].Topic, resp.Topics[i].Partitions = rt.Topic, out
		t, missing := c.findWritable(&kmsg.ProduceRequestTopic{Topic: rt.Topic})
		for j, p := range rt.Partitions {
			err := missing
			if err == nil {
				_, err = partition(t, p)
			}
			out[j].Partition, out[j].ErrorCode = p, c.code(err)
			if err != nil {
				failed = true
				continue
			}
			partitions, good = append(partitions, transaction.Partition{Topic: t, Index: p}), append(good, &out[j].ErrorCode)
		}
	}
	answer := func(code int16) {
		for _, to := range good {
			*to = code
		}
		c.respond(resp)
	}
	if failed || len(partitions) == 0 {
		answer(codeOperationNotAttempted)
		return
	}
	c.addToTransaction(c.producer(req.TransactionalID, req.ProducerID, req.ProducerEpoch), partitions, answer)
}

// addToTransaction adds partitions or a group to a transaction, and responds once that is durable.
// Otherwise, after a crash, the producer would write to partitions outside its transaction.
func (c *call) addToTransaction(p transaction.Producer, partitions []transaction.Partition, answer func(code int16)) {
	const fencedSince = 2
	err := c.withCoordinator(func(ctx context.Context, tc *transaction.Coordinator) error { return tc.Add(ctx, p, partitions) })
	if err != nil {
		answer(c.coordinatorCode(err, fencedSince))
		return
	}
	c.conn.noteProducer(p.Session)
	c.afterOrder(func(err error) { answer(c.code(err)) })
}
