package exchange

import (
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// neededAfterRestart returns the ids of the exchanges that no AMQP application can be expected to
// declare and bind again: those that lead to a topic which keeps its exchanges, also by way of other
// exchanges, and those that a topic's route.exchange names or leads to.
func (r *Router) neededAfterRestart() (map[string]bool, error) {
	topics, err := r.topics.All()
	if err != nil {
		return nil, err
	}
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
	targets, sources := links{}, links{}
	r.inspect(func(m *mirror) {
		m.eachLink(func(from, to string) {
			targets[from] = append(targets[from], to)
			sources[to] = append(sources[to], from)
		})
	})
	needed := targets.reachedFrom(starts)
	maps.Copy(needed, sources.reachedFrom(ends))
	return needed, nil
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
