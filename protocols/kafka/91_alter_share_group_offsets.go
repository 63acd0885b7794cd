package kafka

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// AlterShareGroupOffsets (91): v0 (KIP-932).

func (c *call) alterShareGroupOffsets() {
	req := c.req.(*kmsg.AlterShareGroupOffsetsRequest)
	resp := req.ResponseKind().(*kmsg.AlterShareGroupOffsetsResponse)
	c.changeShareGroup(resp, func(ctx context.Context) error {
		for _, in := range req.Topics {
			out, starts := kmsg.AlterShareGroupOffsetsResponseTopic{Topic: in.Topic}, map[int]int64{}
			t, refused := c.conn.find(access.Read, in.Topic)
			errs := make([]error, len(in.Partitions))
			for i := 0; refused == nil && i < len(errs); i++ {
				if _, errs[i] = partition(t, in.Partitions[i].Partition); errs[i] == nil {
					starts[int(in.Partitions[i].Partition)] = in.Partitions[i].StartOffset
				}
			}
			if len(starts) > 0 {
				out.TopicID = t.ID
				err := c.server.opts.Queues.ResetShare(ctx, c.server.opts.Groups, t, req.GroupID, starts)
				if err != nil && !concernsTopic(err) {
					return err
				}
				refused = err
			}
			for i, p := range in.Partitions {
				err := cmp.Or(errs[i], refused)
				out.Partitions = append(out.Partitions, kmsg.AlterShareGroupOffsetsResponseTopicPartition{Partition: p.Partition, ErrorCode: c.code(err), ErrorMessage: errorMessage(err)})
			}
			resp.Topics = append(resp.Topics, out)
		}
		return nil
	})
}

// concernsTopic reports whether a reset's error concerns only one topic, so that the group's other
// topics can still be reset.
func concernsTopic(err error) bool {
	return errtype.Is[*queue.MoveError](err) || errtype.Is[*queue.InternalError](err) ||
		errtype.Is[*queue.LockedError](err) || errtype.Is[*topic.UnknownIDError](err)
}

// changeShareGroup runs change on another goroutine, once this node has caught up. It responds with
// resp, or refuses the whole request with change's error.
func (c *call) changeShareGroup(resp kmsg.Response, change func(context.Context) error) {
	c.conn.work.Go(func() {
		ctx, cancel := c.commitContext()
		defer cancel()
		err := c.server.catchUp(ctx)
		if err == nil {
			err = change(ctx)
		}
		if err != nil {
			c.respondWith(refusal{c.code(err), *errorMessage(err)})
			return
		}
		c.respond(resp)
	})
}
