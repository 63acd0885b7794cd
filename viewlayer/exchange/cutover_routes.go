package exchange

import (
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/cutover"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A rollback skips a record only if every route that has led to the queue since the cutover still
// exists. A cutover stores the routes with which it begins. A route that is added later is stored
// by the transaction that may take it away again.

// keepCutoverRoutes adds to txn that each cutover of a vhost remembers its queue's present routes.
func (r *Router) keepCutoverRoutes(txn *logstore.Txn, vhost string) {
	var g *graph
	for _, q := range cutover.All(r.store) {
		if q.Vhost != vhost {
			continue
		}
		state, unchanged, _ := q.Load(r.store) // a rollback refuses an unreadable state
		queue, err := r.topics.FindID(q.ID)
		if state == nil || err != nil {
			continue
		}
		var topics []*topic.Topic
		for _, listed := range state.Topics {
			if t, err := r.topics.FindID(listed.ID); err == nil {
				topics = append(topics, t)
			}
		}
		if g == nil {
			g = r.graphOf(vhost)
		}
		if state.AddRoutes(g.routesTo(queue, topics)) {
			txn.If, txn.Do = append(txn.If, unchanged), append(txn.Do, q.Put(state))
		}
	}
}

// keepRoutesOver is keepCutoverRoutes for the removal of one vhost's bindings. It does nothing
// unless one of them leads to an exchange or a cut-over queue, which keeps temporary queues cheap.
func (r *Router) keepRoutesOver(txn *logstore.Txn, keys []string) {
	for _, key := range keys {
		_, id := bindingEnds(key)
		if x := r.table.Load().byID.get(id); x != nil {
			r.keepCutoverRoutes(txn, x.Namespace)
			return
		}
		if t, err := r.topics.FindID(topic.ID([]byte(id))); err == nil && (cutover.Queue{Vhost: t.Namespace, ID: t.ID}).Exists(r.store) {
			r.keepCutoverRoutes(txn, t.Namespace)
			return
		}
	}
}

// competes reports whether a new binding of the exchange takes messages away from other routes.
func (x *exchange) competes() bool { return x.alternate != nil || x.matches == ConsistentHash }
