package kafka

import (
	"cmp"
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
	"github.com/polylog-broker/polylog/viewlayer/transaction"
)

// DescribeTransactions (65): v0.

// describeTransactions answers with the state of transactional ids.
func (c *call) describeTransactions() {
	req := c.req.(*kmsg.DescribeTransactionsRequest)
	resp := req.ResponseKind().(*kmsg.DescribeTransactionsResponse)
	c.whenCaughtUp(func(behind error) {
		seen := map[string]bool{}
		for _, id := range req.TransactionalIDs {
			if seen[id] {
				continue // skip duplicates, or a short request could cause a huge response
			}
			seen[id] = true
			out, err := kmsg.DescribeTransactionsResponseTransactionState{TransactionalID: id}, cmp.Or(c.conn.allowTransaction(access.Describe, id), behind)
			if err == nil {
				err = c.withCoordinator(func(_ context.Context, tc *transaction.Coordinator) error { return c.describeTransaction(tc, &out) })
			}
			out.ErrorCode = c.code(err)
			if errors.Is(err, transaction.ErrUnknownID) {
				out.ErrorCode = codeTransactionalIDNotFound
			}
			resp.TransactionStates = append(resp.TransactionStates, out)
		}
		c.respond(resp)
	})
}

func (c *call) describeTransaction(tc *transaction.Coordinator, out *kmsg.DescribeTransactionsResponseTransactionState) error {
	s, err := tc.Describe(c.conn.namespace, out.TransactionalID)
	if err != nil {
		return err
	}
	out.State, out.TimeoutMillis, out.StartTimestamp = s.State, int32(s.Timeout.Milliseconds()), s.Started
	out.ProducerID, out.ProducerEpoch = s.ProducerID, s.Epoch
	index := map[topic.ID]int{} // indexes into out.Topics
	for _, p := range s.Partitions {
		if t, err := c.server.opts.Topics.FindID(p.Topic.ID); err != nil || !c.conn.sees(t) {
			continue
		}
		i, listed := index[p.Topic.ID]
		if !listed {
			i, index[p.Topic.ID] = len(out.Topics), len(out.Topics)
			out.Topics = append(out.Topics, kmsg.DescribeTransactionsResponseTransactionStateTopic{Topic: topic.KafkaName(p.Topic.Name)})
		}
		out.Topics[i].Partitions = append(out.Topics[i].Partitions, p.Index)
	}
	return nil
}
