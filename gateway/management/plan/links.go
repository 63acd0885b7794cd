package plan

import (
	"github.com/polylog-broker/polylog/gateway/links"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
)

// AddLink notes one end of a shovel or federation link. Call it after adding the queues, topics and
// exchanges.
func (t *Topology) AddLink(u links.Use) {
	x, q := t.Exchanges[u.Exchange], t.Queues[u.Queue]
	if x != nil {
		x.Linked = true
	}
	switch {
	case u.Queue == "" || t.Topics[u.Queue] != nil:
	case q == nil && x != nil: // the link will bind its own queue
		t.Queues[u.Queue] = &Queue{Linked: true}
		t.Bindings = append(t.Bindings, exchange.Binding{Source: u.Exchange, Destination: u.Queue, Key: u.Key})
	case q == nil:
		t.Reserved[u.Queue] = true
	case u.Consumes:
		q.Linked = true
	default:
		q.Addressed = true
	}
}
