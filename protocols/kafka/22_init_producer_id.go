package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/transaction"
	"github.com/polylog-broker/polylog/viewlayer/vhostquota"
)

// InitProducerID (22): v0 to v5.
//
// v2 is flexible, v3 lets a transactional producer continue with its id (KIP-360), v4 fences it by
// PRODUCER_FENCED (KIP-588), v5 is for transactions v2 (KIP-890).

// initProducerID answers with a producer id and an epoch, which may have to wait for the disk.
func (c *call) initProducerID() {
	req := c.req.(*kmsg.InitProducerIDRequest)
	resp := req.ResponseKind().(*kmsg.InitProducerIDResponse)
	// After any error, Java's producer asks the same broker again. kafkajs, which knows no later
	// version than 1, gives up if the connection closes.
	if req.TransactionalID == nil && c.version > 1 && c.server.isCutOff() {
		c.hangUp(errCutOff)
		return
	}
	c.conn.work.Go(func() {
		s, code := c.initSession(req)
		if code != codeNone {
			s = transaction.NoSession
		}
		resp.ProducerID, resp.ProducerEpoch, resp.ErrorCode = s.ProducerID, s.Epoch, code
		c.respond(resp)
	})
}

// initSession gives a producer without a transactional id a new id each time, as Kafka does.
func (c *call) initSession(req *kmsg.InitProducerIDRequest) (s transaction.Session, errorCode int16) {
	var err error
	if req.TransactionalID == nil {
		if c.version < 3 || req.ProducerID < 0 { // a replaced id is checked at its first batch
			err = c.server.opts.Topics.Quotas().Of(c.conn.namespace).Admit(vhostquota.Producers, 1)
		}
		if err == nil {
			s.ProducerID, err = c.server.opts.Producers.NewID(c.conn.ctx)
		}
		return s, c.code(err)
	}
	if err := c.conn.allowTransaction(access.Put, *req.TransactionalID); err != nil {
		return s, c.code(err)
	}
	p := c.producer(*req.TransactionalID, req.ProducerID, req.ProducerEpoch)
	if c.version < 3 {
		p.Session = transaction.NoSession
	}
	if p.ID == "" || (p.ProducerID == -1) != (p.Epoch == -1) {
		return s, codeInvalidRequest
	}
	err = c.withCoordinator(func(_ context.Context, tc *transaction.Coordinator) (err error) {
		// Aborting a large transaction has no deadline, because each retry would start from the
		// beginning.
		s, err = tc.Init(c.conn.ctx, p, time.Duration(req.TransactionTimeoutMillis)*time.Millisecond)
		return err
	})
	if errorCode = c.coordinatorCode(err, 4); errorCode == codeUnsupportedVersion || errorCode == codeInvalidTransactionTimeout {
		c.server.complain("kafka: refused the transactional id %.128q: %v", p.ID, err) // log the reason, because the response has no error message
	}
	return s, errorCode
}
