package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// DeleteShareGroupOffsets (92): v0 (KIP-932).

// deleteShareGroupOffsets deletes the offsets in some topics of a share group without members.
func (c *call) deleteShareGroupOffsets() {
	req := c.req.(*kmsg.DeleteShareGroupOffsetsRequest)
	resp := req.ResponseKind().(*kmsg.DeleteShareGroupOffsetsResponse)
	groups := c.server.opts.Groups
	c.changeShareGroup(resp, func(ctx context.Context) error {
		var ops []logstore.Op
		for _, in := range req.Topics {
			out := kmsg.DeleteShareGroupOffsetsResponseTopic{Topic: in.Topic}
			t, err := c.conn.find(access.Read, in.Topic)
			if err == nil {
				var op logstore.Op
				if op, err = c.server.opts.Queues.RemovingShare(t, req.GroupID); err == nil {
					out.TopicID, ops = t.ID, append(ops, op)
				}
			}
			out.ErrorCode, out.ErrorMessage = c.code(err), errorMessage(err)
			resp.Topics = append(resp.Topics, out)
		}
		return groups.ChangeShareGroup(ctx, c.conn.namespace, req.GroupID, func() (logstore.Txn, error) {
			_, err := groups.IsShareGroup(c.conn.namespace, req.GroupID)
			return logstore.Txn{Do: ops}, err
		})
	})
}
