package kafka

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/quota"
)

// CreatePartitions (37): v0 to v3.
//
// v1 changes only when a client throttles itself, v2 is flexible, v3 may be throttled (KIP-599).

// createPartitions adds partitions to topics and queues, and answers once they are durable.
func (c *call) createPartitions() {
	req := c.req.(*kmsg.CreatePartitionsRequest)
	resp := req.ResponseKind().(*kmsg.CreatePartitionsResponse)
	count := map[string]int{}
	var asked []*kmsg.CreatePartitionsRequestTopic
	for i := range req.Topics {
		rt := &req.Topics[i]
		if count[rt.Topic]++; count[rt.Topic] == 1 {
			asked = append(asked, rt)
		}
	}
	resp.Topics = make([]kmsg.CreatePartitionsResponseTopic, len(asked))
	brokers := c.server.replication(c.conn.net).members
	c.conn.work.Go(func() {
		behind := c.server.catchUp(c.conn.ctx) // another node may just have created the topic
		c.server.inParallel(len(asked), func(i int) {
			rt, out, err := asked[i], &resp.Topics[i], behind
			if count[rt.Topic] > 1 {
				err = &unfulfilledError{codeInvalidRequest, "the request has the topic more than once"}
			} else if err == nil {
				err = c.grow(rt, brokers, req.ValidateOnly)
			}
			out.Topic, out.ErrorCode, out.ErrorMessage = rt.Topic, c.code(err), errorMessage(err)
		})
		c.respond(resp)
	})
}

func (c *call) grow(rt *kmsg.CreatePartitionsRequestTopic, brokers []int32, validateOnly bool) error {
	t, err := c.conn.findManaged(access.Alter, rt.Topic)
	if err != nil {
		return err
	}
	topics, partitions := c.server.opts.Topics, int(rt.Count)
	if err := topics.CheckGrowth(t, partitions); err != nil {
		return err
	}
	added := partitions - len(t.Shards)
	if rt.Assignment != nil && len(rt.Assignment) != added {
		return &unfulfilledError{codeInvalidReplicaAssignment, fmt.Sprintf("%d partitions are added, but %d are assigned", added, len(rt.Assignment))}
	}
	for i, a := range rt.Assignment {
		if err := checkReplicas(int32(len(t.Shards)+i), a.Replicas, brokers); err != nil {
			return err
		}
	}
	if validateOnly {
		return topics.CheckQuotas(t, partitions)
	}
	c.meter.Charge(quota.Partitions, float64(added))
	return topics.Grow(c.conn.ctx, t, partitions)
}
