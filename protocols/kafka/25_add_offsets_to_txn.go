package kafka

import "github.com/twmb/franz-go/pkg/kmsg"

// AddOffsetsToTxn (25): v0 to v4.
//
// v2 adds PRODUCER_FENCED, v3 is flexible, v4 knows TRANSACTION_ABORTABLE (KIP-890).

// addOffsetsToTxn opens the producer's transaction, so that TxnOffsetCommit can follow.
func (c *call) addOffsetsToTxn() {
	req := c.req.(*kmsg.AddOffsetsToTxnRequest)
	resp := req.ResponseKind().(*kmsg.AddOffsetsToTxnResponse)
	c.addToTransaction(c.producer(req.TransactionalID, req.ProducerID, req.ProducerEpoch), nil, func(code int16) {
		resp.ErrorCode = c.deferringRestore(code, 3)
		c.respond(resp)
	})
}
