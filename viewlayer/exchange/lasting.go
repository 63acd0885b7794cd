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
	needed := map[string]bool{}
	var ends []string // whose sources are needed
	for _, t := range topics {
		if t.KeepsExchanges() {
			ends = append(ends, idText(t.ID))
		}
		if t.IsRouted() && t.OutlivesRestart() {
			if x, err := r.find(t.Namespace, t.Config[topic.ConfigRouteExchange]); err == nil {
				needed[x.id] = true
			}
		}
	}
	r.inspect(func(m *mirror) {
		m.addDownstream(needed)
		followed := map[string]bool{}
		for i := 0; i < len(ends); i++ {
			d := m.destinations[ends[i]]
			if d == nil {
				continue
			}
			for key := range d.bindings {
				if source, _ := bindingEnds(key); !followed[source] {
					followed[source], needed[source] = true, true
					ends = append(ends, source)
				}
			}
		}
	})
	return needed, nil
}

// addDownstream adds the exchanges to which some exchanges lead. The mirror's lock is held.
func (m *mirror) addDownstream(ids map[string]bool) {
	targets := map[string][]string{}
	for id, d := range m.destinations {
		if !d.isExchange {
			continue
		}
		for key := range d.bindings {
			source, _ := bindingEnds(key)
			targets[source] = append(targets[source], id)
		}
	}
	found := slices.Collect(maps.Keys(ids))
	for i := 0; i < len(found); i++ {
		for _, id := range targets[found[i]] {
			if !ids[id] {
				ids[id], found = true, append(found, id)
			}
		}
	}
}
