package exchange

import (
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// RoutingStamp returns a digest of the routing to some queues and of its history. If two calls
// return the same value, no route to the queues was missing in between: a removed binding changes
// the digest, and restoring it replaces its exchange's stamp. Any new binding of that exchange
// changes the result too. The caller must compare route.exchange and route.key itself.
func (r *Router) RoutingStamp(queues []*topic.Topic) (sum uint64) {
	g := r.graphOf(queues[0].Namespace)
	for _, queue := range queues {
		edges, _ := g.upstream(queue)
		for _, e := range edges {
			stamp, _ := r.store.Get(stampPrefix + e.from.id)
			if e.isAlternate || e.from.matches == ConsistentHash || e.from.matches == Random {
				stamp = r.Stamp() // policies and the removal of other bindings affect these routes
			}
			sum += xxhash.Sum64(fmt.Appendf(slices.Clone(stamp), "%q", bindingKey(e.from.id, e.Destination, &e.Binding)))
		}
	}
	return sum
}

// reroutingTopic adds new stamps to a transaction that changes a routed topic's route, so that
// RoutingStamp shows the change even after it is undone.
func (r *Router) reroutingTopic(txn *logstore.Txn, t *topic.Topic) {
	if x, err := r.find(t.Namespace, t.Config[topic.ConfigRouteExchange]); err == nil {
		// An exchange without a stamp has never had a binding, which auto-delete must still see.
		if _, exists := r.store.Get(stampPrefix + x.id); exists {
			txn.If, txn.Do = append(txn.If, x.exists()), append(txn.Do, r.restamp(stampPrefix+x.id))
		}
	}
	r.keepCutoverRoutes(txn, t.Namespace)
	txn.Do = append(txn.Do, r.restamp(versionKey))
}
