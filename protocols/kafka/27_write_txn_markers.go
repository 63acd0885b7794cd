package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/transaction"
)

// WriteTxnMarkers (27): v1 and v2. Kafka's brokers send it to each other. Here it serves only
// Admin.abortTransaction (KIP-664).

// writeTxnMarkers aborts the transactions that producers have open in the named partitions.
func (c *call) writeTxnMarkers() {
	req := c.req.(*kmsg.WriteTxnMarkersRequest)
	resp := req.ResponseKind().(*kmsg.WriteTxnMarkersResponse)
	c.conn.work.Go(func() {
		for _, m := range req.Markers {
			marker := kmsg.WriteTxnMarkersResponseMarker{ProducerID: m.ProducerID}
			for _, t := range m.Topics {
				out := kmsg.WriteTxnMarkersResponseMarkerTopic{Topic: t.Topic}
				for _, p := range t.Partitions {
					code := c.code(c.abortIn(&m, t.Topic, p))
					out.Partitions = append(out.Partitions, kmsg.WriteTxnMarkersResponseMarkerTopicPartition{Partition: p, ErrorCode: code})
				}
				marker.Topics = append(marker.Topics, out)
			}
			resp.Markers = append(resp.Markers, marker)
		}
		c.respond(resp)
	})
}

func (c *call) abortIn(m *kmsg.WriteTxnMarkersRequestMarker, name string, part int32) error {
	if m.Committed {
		return &unfulfilledError{codeInvalidRequest, "only its producer can commit a transaction"}
	}
	return c.withCoordinator(func(ctx context.Context, transactions *transaction.Coordinator) error {
		if err := c.server.catchUp(ctx); err != nil {
			return err
		}
		t, err := c.conn.find(access.Describe, name)
		if err != nil {
			return err
		}
		sh, err := partition(t, part)
		if err != nil {
			return err
		}
		return transactions.AbortIn(ctx, c.conn.namespace, sh, transaction.Session{ProducerID: m.ProducerID, Epoch: m.ProducerEpoch})
	})
}
