package exchange

import (
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// RouteDeadLetter is Route for a dead letter. It allows internal exchanges, and omits the queues in
// which the letter would close a cycle; cyclic reports whether there were any.
func (r *Router) RouteDeadLetter(namespace string, m *message.Published, to *Route) (cyclic bool, err error) {
	to.deadLetter = true
	err = r.Route(namespace, m, to)
	to.deadLetter = false
	routed := len(to.Queues)
	to.Queues = slices.DeleteFunc(to.Queues, func(t *topic.Topic) bool {
		return !t.Internal && m.Chain.Includes(to.properties.Headers, t.Name)
	})
	return len(to.Queues) < routed, err
}
