package exchange

import (
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// DeadLetters returns where a queue sends its dead letters. The exchange is nil if it has none, and
// the routing key is nil if the letters keep their own.
type DeadLetters func(*topic.Topic) (exchange, routingKey []byte)

// needs holds the ids of what no AMQP application can be expected to declare and bind again.
type needs struct {
	// exchanges lead to a topic that keeps its exchanges, or lie on the way from a route.exchange.
	exchanges map[string]bool
	// letters are the exchanges and queues that the dead letters of such a topic can reach.
	letters map[string]bool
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
	exchanges := targets.reachedFrom(starts) // before the dead letters: those queues have AMQP consumers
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

// AwaitingLetters returns those of some queues that can get the dead letters of a topic which keeps
// its exchanges. Its cost follows all topics and bindings.
func (r *Router) AwaitingLetters(queues []*topic.Topic) ([]*topic.Topic, error) {
	if len(queues) == 0 {
		return nil, nil
	}
	r.Refresh()
	needed, err := r.neededAfterRestart()
	return slices.DeleteFunc(slices.Clone(queues), func(t *topic.Topic) bool { return !needed.letters[idText(t.ID)] }), err
}

// eachLink calls f with the ids at both ends of every step that a message can take: a binding, or
// the way to an alternate exchange. The mirror's lock is held.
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

// reachedFrom returns the ids to which the links lead from some ids, and those ids too.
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
