package gateway

import (
	"context"

	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/transaction"
)

// openTransactions makes the coordinator of Kafka's transactions.
func (g *Gateway) openTransactions() {
	o := g.plan.txns
	o.Store, o.Topics, o.Producers = g.store, g.views.topics, g.views.producers
	o.Now, o.NewID, o.Logger = g.now, randomText, partLogger(g.log, "transactions")
	if g.node != nil {
		o.Mine = func(namespace, id string) bool {
			return group.CoordinatorOf(g.brokerIDs(), namespace, id) == g.brokerID()
		}
	}
	g.views.transactions = transaction.New(o)
}

// maintainTransactions runs without a Kafka listener too, because an open transaction holds up the
// consumers of every protocol.
func (g *Gateway) maintainTransactions(ctx context.Context) {
	c := g.views.transactions
	g.loop(ctx, "aborting overdue transactions", g.ifLeading(c.AbortOverdue))
	g.loop(ctx, "forgetting transactions", g.ifLeading(c.Expire))
}
