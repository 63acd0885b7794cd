package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/transaction"
)

// DescribeProducers (61): v0.

// describeProducers answers with the idempotent producers that partitions remember.
func (c *call) describeProducers() {
	req := c.req.(*kmsg.DescribeProducersRequest)
	resp := req.ResponseKind().(*kmsg.DescribeProducersResponse)
	c.whenCaughtUp(func(behind error) {
		seen := map[fetchKey]bool{}
		for _, rt := range req.Topics {
			out := kmsg.DescribeProducersResponseTopic{Topic: rt.Topic}
			for _, p := range rt.Partitions {
				key, po := fetchKey{name: rt.Topic, partition: p}, kmsg.DescribeProducersResponseTopicPartition{Partition: p}
				if seen[key] {
					continue // skip duplicates, or a short request could cause a huge response
				}
				if behind != nil {
					po.ErrorCode = codeNotLeaderOrFollower
				} else if po.ErrorCode = c.code(c.addProducers(&po, rt.Topic)); po.ErrorCode == codeNone {
					seen[key] = true
				}
				out.Partitions = append(out.Partitions, po)
			}
			resp.Topics = append(resp.Topics, out)
		}
		c.respond(resp)
	})
}

func (c *call) addProducers(out *kmsg.DescribeProducersResponseTopicPartition, name string) error {
	t, err := c.conn.find(access.Read, name)
	if err != nil {
		return err
	}
	sh, err := partition(t, out.Partition)
	if err != nil {
		return err
	}
	producers, err := c.server.opts.Producers.List(sh)
	for _, p := range producers {
		out.ActiveProducers = append(out.ActiveProducers, kmsg.DescribeProducersResponseTopicPartitionActiveProducer{
			ProducerID: p.ID, ProducerEpoch: int32(p.Epoch), LastSequence: p.LastSequence, LastTimestamp: p.LastAt,
			CoordinatorEpoch: -1, CurrentTxnStartOffset: transaction.OpenSince(c.server.opts.Store, sh, p.ID),
		})
	}
	return err
}
