package exchange

import (
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// DeadLetters returns where a queue sends its dead letters. The exchange is nil if it has none, and
// the routing key is nil if the letters keep their routing key.
type DeadLetters func(*topic.Topic) (exchange, routingKey []byte)

// needs holds the IDs of the objects that no AMQP application can be expected to redeclare and
// rebind.
type needs struct {
	// exchanges are those that lead to a topic that keeps its exchanges, or are reachable from a
	// route.exchange.
	exchanges map[string]bool
	// deadLetterTargets are the exchanges and queues that the dead letters of such a topic can reach.
	deadLetterTargets map[string]bool
}

// neededAfterRestart follows bindings, alternate exchanges and dead-letter exchanges.
func (r *Router) neededAfterRestart() (needs, error) {
	topics, err := r.topics.All()
	if err != nil {
		return needs{}, err
	}
	targets, sources := links{}, links{}
	r.inspect(func(m *mirror) {
		m.eachLink(func(from, to string) {
			targets[from] = append(targets[from], to)
			sources[to] = append(sources[to], from)
		})
	})
	var starts, ends []string
	for _, t := range topics {
		if t.KeepsExchanges() {
			ends = append(ends, idText(t.ID))
		}
		if t.IsRouted() && t.OutlivesRestart() {
			if x, err := r.find(t.Namespace, t.Config[topic.ConfigRouteExchange]); err == nil {
				starts = append(starts, x.id)
			}
		}
	}
	exchanges := targets.reachedFrom(starts) // compute this before the dead letters, because those queues have AMQP consumers
	for _, t := range topics {
		to, has := r.deadLetterTarget(t)
		if has && (t.OutlivesRestart() || !t.Hidden) {
			targets[idText(t.ID)] = []string{to}
		}
		if has && t.OutlivesRestart() {
			sources[to] = append(sources[to], idText(t.ID))
		}
	}
	maps.Copy(exchanges, sources.reachedFrom(ends))
	return needs{exchanges, targets.reachedFrom(ends)}, nil
}

// deadLetterTarget returns the id of a queue's dead-letter exchange. For the default exchange it
// returns that of the queue which the routing key names.
func (r *Router) deadLetterTarget(t *topic.Topic) (id string, has bool) {
	if r.deadLetters == nil {
		return "", false
	}
	switch name, key := r.deadLetters(t); {
	case len(name) > 0:
		if x, err := r.find(t.Namespace, string(name)); err == nil {
			return x.id, x.id != ""
		}
	case name != nil:
		if to, err := r.topics.FindBytes(t.Namespace, key); err == nil {
			return idText(to.ID), true
		}
	}
	return "", false
}

// AwaitingLetters returns those of the given queues that can get the dead letters of a topic that
// keeps its exchanges. Its cost is proportional to all topics and bindings.
func (r *Router) AwaitingLetters(queues []*topic.Topic) ([]*topic.Topic, error) {
	if len(queues) == 0 {
		return nil, nil
	}
	r.Refresh()
	needed, err := r.neededAfterRestart()
	return slices.DeleteFunc(slices.Clone(queues), func(t *topic.Topic) bool { return !needed.deadLetterTargets[idText(t.ID)] }), err
}

// eachLink calls f with the ids at both ends of every step that a message can take: a binding, or a
// link to an alternate exchange. The caller holds the mirror's lock.
func (m *mirror) eachLink(f func(from, to string)) {
	for id, d := range m.destinations {
		for key := range d.bindings {
			source, _ := bindingEnds(key)
			f(source, id)
		}
	}
	for id, x := range m.next.byID.all {
		if len(x.alternate) == 0 {
			continue
		}
		if alternate := m.next.byKey.get(exchangeKey(x.Namespace, string(x.alternate))); alternate != nil {
			f(id, alternate.id)
		}
	}
}

// links holds the neighbours of exchanges and queues in one direction, by their ids.
type links map[string][]string

// reachedFrom returns the given IDs and all IDs that are reachable from them.
func (l links) reachedFrom(ids []string) map[string]bool {
	reached := map[string]bool{}
	for found := slices.Clone(ids); len(found) > 0; found = found[1:] {
		if id := found[0]; !reached[id] {
			reached[id] = true
			found = append(found, l[id]...)
		}
	}
	return reached
}
