package kafka

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/quota"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// DeleteTopics (20): v0 to v6.
//
// v4 is flexible, v5 has error messages, v6 names topics by name or id (KIP-516).

// deleteTopics deletes topics with their records, and their consumers' and queues' state.
func (c *call) deleteTopics() {
	req := c.req.(*kmsg.DeleteTopicsRequest)
	resp := req.ResponseKind().(*kmsg.DeleteTopicsResponse)
	asked := req.Topics
	for i := range req.TopicNames {
		asked = append(asked, kmsg.DeleteTopicsRequestTopic{Topic: &req.TopicNames[i]})
	}
	count := map[fetchKey]int{}
	key := func(rt *kmsg.DeleteTopicsRequestTopic) fetchKey {
		k := fetchKey{id: rt.TopicID}
		if rt.Topic != nil {
			k.name = *rt.Topic
		}
		return k
	}
	for i := range asked {
		count[key(&asked[i])]++
	}
	var topics []*topic.Topic
	for i := range asked {
		rt := &asked[i]
		n := count[key(rt)]
		if n == 0 {
			continue
		}
		count[key(rt)] = 0
		out := kmsg.NewDeleteTopicsResponseTopic()
		out.Topic, out.TopicID = rt.Topic, rt.TopicID
		t, err := c.toDelete(rt, n)
		if err != nil {
			out.ErrorCode, out.ErrorMessage = c.code(err), errorMessage(err)
		} else {
			name := topic.KafkaName(t.Name)
			out.Topic, out.TopicID = &name, t.ID
		}
		topics = append(topics, t)
		resp.Topics = append(resp.Topics, out)
	}
	c.conn.work.Go(func() {
		behind := c.server.catchUp(c.conn.ctx) // a worker may have started on another node
		c.server.inParallel(len(topics), func(i int) {
			if topics[i] == nil {
				return
			}
			refusal, err := "", behind
			if err == nil {
				refusal, err = c.server.opts.Topics.DeleteAsTopic(c.conn.ctx, topics[i])
			}
			if refusal != "" {
				err = &unfulfilledError{codePolicyViolation, refusal}
			}
			if err != nil {
				out := &resp.Topics[i]
				out.ErrorCode, out.ErrorMessage = c.code(err), errorMessage(err)
			} else {
				c.meter.Charge(quota.Partitions, float64(len(topics[i].Shards)))
			}
		})
		c.respond(resp)
	})
}

// toDelete returns the topic to delete. n is how many times the request names it.
func (c *call) toDelete(rt *kmsg.DeleteTopicsRequestTopic, n int) (t *topic.Topic, err error) {
	switch {
	case n > 1:
		return nil, &unfulfilledError{codeInvalidRequest, "the request has the topic more than once"}
	case rt.Topic != nil && rt.TopicID != [16]byte{}:
		return nil, &unfulfilledError{codeInvalidRequest, "specify a topic by name or by ID, not both"}
	case rt.Topic != nil:
		t, err = c.conn.find(access.Delete, *rt.Topic)
		if _, illegal := errors.AsType[*topic.NameError](err); illegal {
			err = &topic.UnknownError{Namespace: c.conn.namespace, Name: *rt.Topic}
		}
	default:
		t, err = c.conn.findID(access.Delete, rt.TopicID)
	}
	if err == nil && t.Internal {
		return nil, &readOnlyError{t.Name}
	}
	if err != nil {
		return nil, err
	}
	return t, nil
}
