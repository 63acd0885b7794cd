package gateway

import (
	"context"

	"github.com/polylog-broker/polylog/viewlayer/transaction"
)

// newTransactions returns a coordinator of Kafka's transactions. All their state is in the log, so
// each user may have its own.
func (g *Gateway) newTransactions() *transaction.Coordinator {
	return transaction.New(transaction.Options{
		Store: g.store, Topics: g.views.topics, Producers: g.views.producers,
		Now: g.now, NewID: randomText, Logger: partLogger(g.log, "transactions"),
	})
}

// maintainTransactions runs without a Kafka listener too, because an open transaction holds up the
// consumers of every protocol.
func (g *Gateway) maintainTransactions(ctx context.Context) {
	c := g.newTransactions()
	g.loop(ctx, "aborting overdue transactions", g.ifLeading(c.AbortOverdue))
	g.loop(ctx, "forgetting transactions", g.ifLeading(c.Expire))
}
