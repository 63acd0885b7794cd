package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/transaction"
)

// EndTxn (26): v0 to v5.
//
// v2 adds PRODUCER_FENCED, v3 is flexible, v4 adds TRANSACTION_ABORTABLE, and v5 gives the producer
// a new epoch with each transaction (KIP-890).

// endTxn commits or aborts, and answers once that is durable.
func (c *call) endTxn() {
	req := c.req.(*kmsg.EndTxnRequest)
	resp := req.ResponseKind().(*kmsg.EndTxnResponse)
	end := transaction.EndRequest{
		Producer: c.producer(req.TransactionalID, req.ProducerID, req.ProducerEpoch),
		Commit:   req.Commit, Bump: c.version >= 5, Appender: c.server.appender,
	}
	inTime := func() error {
		if end.Bump { // the epoch distinguishes the transactions
			return nil
		}
		return c.conn.checkProducer(end.Session)
	}
	c.conn.work.Go(func() {
		var s transaction.Session
		err := c.withCoordinator(func(_ context.Context, tc *transaction.Coordinator) (err error) {
			s, err = tc.EndIf(c.conn.asProducer(c.conn.ctx), end, inTime) // without a deadline, as in initSession
			return err
		})
		if errors.Is(err, errLateEnd) {
			c.hangUp(err)
			return
		}
		if err != nil {
			s = transaction.NoSession
		} else if !end.Bump {
			c.conn.noteProducer(end.Session)
		}
		resp.ProducerID, resp.ProducerEpoch, resp.ErrorCode = s.ProducerID, s.Epoch, c.coordinatorCode(err, 2)
		switch resp.ErrorCode {
		case codePolicyViolation, codeMessageTooLarge, codeInvalidRecord: // log the reason, because the response has no error message
			c.server.complain("kafka: transaction %.128q cannot commit: %v", end.ID, err)
			if c.version >= 4 {
				resp.ErrorCode = codeTransactionAbortable
			}
		}
		c.respond(resp)
	})
}
