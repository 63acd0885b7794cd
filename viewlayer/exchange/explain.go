package exchange

import (
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Explanation is the route that a message would take, not including MQTT subscribers.
type Explanation struct {
	Queues     []*topic.Topic
	Captures   []*topic.Topic
	Exchanges  []string  // in the order in which the message reaches them
	Bindings   []Binding // the matching bindings; for a random exchange, those of one random choice
	Alternates []Binding // from the exchanges without a match to their alternate exchanges
	DelayedBy  []string  // the exchanges that would hold the message back
}

// Explain routes a message as Route does, and stores nothing. The errors are those of Route.
func (r *Router) Explain(namespace string, m *message.Published) (e Explanation, err error) {
	r.Refresh()
	to := &Route{isProbe: true, Publisher: access.Unrestricted("", namespace)}
	if err := r.Route(namespace, m, to); err != nil {
		return e, err
	}
	e.Captures = to.Captures
	reached := map[string]bool{}
	for _, t := range to.Queues {
		if t.Internal {
			e.DelayedBy = append(e.DelayedBy, t.Name)
		} else {
			e.Queues, reached[idText(t.ID)] = append(e.Queues, t), true
		}
	}
	exchanges := to.exchanges.list
	for _, x := range exchanges {
		e.Exchanges, reached[x.id] = append(e.Exchanges, x.Name), true
	}
	for _, x := range exchanges {
		if x.standIn != nil && to.properties.Delay() > 0 {
			continue
		}
		matching := r.matchingBindings(x, to, reached)
		e.Bindings = append(e.Bindings, matching...)
		if len(matching) == 0 && x.alternate != nil {
			e.Alternates = append(e.Alternates, Binding{Namespace: namespace, Source: x.Name, Destination: string(x.alternate), ToExchange: true})
		}
	}
	return e, nil
}

// matchingBindings tries each binding from an exchange to a reached destination by itself. The trie
// of all bindings knows only their destinations.
func (r *Router) matchingBindings(x *exchange, to *Route, reached map[string]bool) (matching []Binding) {
	if x.id == "" {
		return nil // a predeclared exchange that was never bound
	}
	anywhere := &destination{queue: &topic.Topic{}}
	r.store.Scan(bindingPrefix+x.id, func(key string, raw []byte) bool {
		if _, id := bindingEnds(key); !reached[id] {
			return true
		}
		b, paths, c, err := loadBinding(raw)
		var root *node
		for _, p := range paths {
			root = root.changed(p, newTarget(key, anywhere, c), +1)
		}
		if err == nil && root != nil && r.match(r.table.Load(), x, root, to) {
			matching = append(matching, b)
		}
		return true
	})
	return matching
}
