package server

import (
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/transaction"
)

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
