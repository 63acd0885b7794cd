package kafka

import (
	"context"
	"errors"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/transaction"
)

// transactionAPIs are the requests about transactions, besides InitProducerID.
func transactionAPIs() []api {
	return []api{
		{24, 0, 3, (*call).addPartitionsToTxn, onTransaction},
		{25, 0, 4, (*call).addOffsetsToTxn, onTransactionAndGroup},
		{26, 0, 5, (*call).endTxn, onTransaction},
		{27, 1, 2, (*call).writeTxnMarkers, onCluster(access.Alter)},
		{28, 0, 6, (*call).txnOffsetCommit, onTransactionAndGroup},
		{65, 0, 0, (*call).describeTransactions, perItem},
		{66, 0, 2, (*call).listTransactions, perItem},
	}
}

// readCommitted is the isolation level of a consumer that wants only committed records.
const readCommitted = 1

// withCoordinator calls f, unless this server has no coordinator.
func (c *call) withCoordinator(f func(context.Context, *transaction.Coordinator) error) error {
	if c.server.opts.Transactions == nil {
		return &unfulfilledError{codeUnsupportedVersion, "this broker does not support transactions"}
	}
	ctx, cancel := c.commitContext()
	defer cancel()
	return f(ctx, c.server.opts.Transactions)
}

func (c *call) producer(id string, producerID int64, epoch int16) transaction.Producer {
	return transaction.Producer{Namespace: c.conn.namespace, ID: id, Session: transaction.Session{ProducerID: producerID, Epoch: epoch}}
}

// adding returns how a request adds to a transaction, given the version that introduced KIP-890.
func (c *call) adding(implicitSince int16) transaction.Adding {
	return transaction.Adding(c.version >= implicitSince)
}

// coordinatorCode is like code, for a transactional producer's request. fencedSince is the
// request's first version with PRODUCER_FENCED (KIP-588).
func (c *call) coordinatorCode(err error, fencedSince int16) int16 {
	err = c.fencingStreams(err)
	if errors.Is(err, transaction.ErrFenced) && c.version >= fencedSince {
		return codeProducerFenced
	}
	return c.code(err)
}
