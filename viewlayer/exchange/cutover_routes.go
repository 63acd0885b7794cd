package exchange

import (
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/cutover"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A rollback skips a record only if every route that has led to the queue since the cutover still
// exists. A cutover stores the routes with which it begins. A route that is added later is stored
// by the transaction that may take it away again.

// keepCutoverRoutes adds to txn that every cutover remembers its queue's present routes.
func (r *Router) keepCutoverRoutes(txn *logstore.Txn) {
	graphs := map[string]*graph{}
	for _, q := range cutover.All(r.store) {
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
		if graphs[q.Vhost] == nil {
			graphs[q.Vhost] = r.graphOf(q.Vhost)
		}
		if state.AddRoutes(graphs[q.Vhost].routesTo(queue, topics)) {
			txn.If, txn.Do = append(txn.If, unchanged), append(txn.Do, q.Put(state))
		}
	}
}

// mayLeadToCutover reports whether a binding's destination is an exchange or a cut-over queue. It
// keeps the removal of other queues' bindings cheap.
func (r *Router) mayLeadToCutover(key string) bool {
	_, id := bindingEnds(key)
	if t, err := r.topics.FindID(topic.ID([]byte(id))); err == nil {
		return cutover.Queue{Vhost: t.Namespace, ID: t.ID}.Exists(r.store)
	}
	return r.table.Load().byID.get(id) != nil
}

// competes reports whether a new binding of the exchange takes messages away from other routes.
func (x *exchange) competes() bool { return x.alternate != nil || x.matches == ConsistentHash }
