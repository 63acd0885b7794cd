package exchange

import (
	"fmt"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// This file answers the questions about routing that a queue's cutover to event topics raises.

func includes(topics []*topic.Topic, t *topic.Topic) bool {
	return slices.ContainsFunc(topics, func(other *topic.Topic) bool { return other.ID == t.ID })
}

// feeder is an exchange that leads to a topic, and the last delayed exchange on that path or "".
type feeder struct{ exchange, delayedBy string }

// DelayedApart returns a delayed exchange that can make one message reach a queue and one of the
// topics at different times, or "". It ignores routing keys.
func (r *Router) DelayedApart(queue *topic.Topic, topics []*topic.Topic) string {
	g := r.graphOf(queue.Namespace)
	ofQueue := g.feeders(queue)
	for _, t := range topics {
		ofTopic := g.feeders(t)
		for _, name := range slices.Sorted(maps.Keys(ofQueue)) {
			delays := ofTopic[name]
			if t.Config[topic.ConfigRouteExchange] == name {
				delays = append(delays, "")
			}
			if t.Captures() && g.exchanges[name].Type == Delayed {
				delays = append(delays, name)
			} else if t.Captures() {
				delays = append(delays, "")
			}
			if all := slices.Concat(delays, ofQueue[name]); len(delays) > 0 && slices.Min(all) != slices.Max(all) {
				return slices.Max(all)
			}
		}
	}
	return ""
}

// feeders maps each exchange that leads to a topic to the last delayed exchange of its paths, with
// "" for a path without one. Two different paths are enough for DelayedApart.
func (g *graph) feeders(t *topic.Topic) map[string][]string {
	var pending []feeder
	for _, b := range g.boundTo(idText(t.ID)) {
		pending = append(pending, feeder{exchange: b.Source})
	}
	found := map[string][]string{}
	for ; len(pending) > 0; pending = pending[1:] {
		f := pending[0]
		if f.delayedBy == "" && g.exchanges[f.exchange].Type == Delayed {
			f.delayedBy = f.exchange
		}
		if known := found[f.exchange]; len(known) < 2 && !slices.Contains(known, f.delayedBy) {
			found[f.exchange] = append(known, f.delayedBy)
			for _, e := range g.intoExchange(g.exchanges[f.exchange]) {
				pending = append(pending, feeder{e.Source, f.delayedBy})
			}
		}
	}
	return found
}

// The bounds of CompareBindings: the bindings that it tries for each topic, and its warnings.
const probesMax, differencesMax = 1000, 10

// CompareBindings warns of messages that queues and their event topics would not get equally. If
// a message would reach two of the topics, overlap says which.
func (r *Router) CompareBindings(queues, topics []*topic.Topic) (warnings []string, overlap string) {
	namespace := queues[0].Namespace
	to := &Route{isProbe: true, Publisher: access.Unrestricted("", namespace)}
	var ofQueues []Binding
	for _, queue := range queues {
		ofQueues = append(ofQueues, r.BindingsTo(queue)...)
	}
	for _, b := range ofQueues {
		if x, err := r.find(b.Namespace, b.Source); err == nil && (x.matches == Random || x.matches == ConsistentHash) {
			warnings = append(warnings, fmt.Sprintf("exchange %q routes each message to only one of its queues, so the "+
				"group and a rollback can get the other queues' messages too", b.Source))
			break
		}
	}
	for _, bound := range slices.Concat(queues, topics) {
		bindings := r.probesOf(bound)
		for _, b := range bindings[:min(len(bindings), probesMax)] {
			probe := message.Published{Exchange: []byte(b.Source), RoutingKey: []byte(b.Key)}
			if r.Route(namespace, &probe, to) != nil || !includes(to.Queues, bound) {
				continue // the binding depends on more than the key
			}
			if difference, isTwice := to.compare(queues, topics); difference != "" {
				warning := describeMessages(b.Source, keyPattern(b.Key), difference)
				if isTwice {
					overlap = warning
				}
				if len(warnings) < differencesMax && !slices.Contains(warnings, warning) {
					warnings = append(warnings, warning)
				}
			}
		}
	}
	if overlap == "" {
		if overlap = r.findOverlap(topics); overlap != "" {
			warnings = append(warnings, overlap)
		}
	}
	return warnings, overlap
}

func describeMessages(exchange string, keys keyPattern, fate string) string {
	return fmt.Sprintf("messages published to exchange %q with key %q %s", exchange, keys, fate)
}

func reachBoth(a, b string) string {
	return fmt.Sprintf("can reach both %q and %q, so that the group gets them twice", a, b)
}

// findOverlap finds two topics whose bindings share a key that the probes have missed. It assumes
// that selectors match, and that headers match unless they contradict each other.
func (r *Router) findOverlap(topics []*topic.Topic) string {
	type route struct {
		keys    keyPattern
		headers []path
		to      *topic.Topic
	}
	s, earlier := detourSearch{graph: r.graphOf(topics[0].Namespace)}, map[*exchange][]route{}
	for _, t := range topics {
		headers := s.requiredHeaders(t)
		entrances, _ := s.entrances(t, nil)
		for _, e := range slices.DeleteFunc(entrances, func(e entrance) bool { return !e.byContent }) {
			for _, other := range earlier[e.exchange] {
				if other.to != t && s.step() && other.keys.overlaps(e.keys) && !s.headersSeparate(other.headers, headers) {
					return describeMessages(e.exchange.Name, e.keys.narrow(other.keys), reachBoth(other.to.Name, t.Name))
				}
			}
			earlier[e.exchange] = append(earlier[e.exchange], route{e.keys, headers, t})
		}
	}
	return ""
}

// headersSeparate reports whether no headers can match a path of both lists.
func (s *detourSearch) headersSeparate(a, b []path) bool {
	for _, p := range a {
		if slices.ContainsFunc(b, func(other path) bool { return s.step() && !contradict(p, other) }) {
			return false
		}
	}
	return true
}

// requiredHeaders returns the paths of a topic's bindings. An empty path requires no header.
func (g *graph) requiredHeaders(t *topic.Topic) (all []path) {
	for _, b := range g.boundTo(idText(t.ID)) {
		paths := []path{nil}
		if b.from.matches == Headers {
			paths, _ = headerPaths(b.Arguments) // Bind has checked them
		}
		all = append(all, paths...)
	}
	return all
}

// probesOf returns the bindings whose keys CompareBindings tries. A topic that routes by partition
// is bound with "#", but its publishers use only the keys of its partitions.
func (r *Router) probesOf(t *topic.Topic) (probes []Binding) {
	for _, b := range r.BindingsTo(t) {
		if !t.RoutesByPartition() || keyPattern(b.Key) != anyKey || b.Source != t.Config[topic.ConfigRouteExchange] {
			probes = append(probes, b)
			continue
		}
		for i := range t.Shards {
			probes = append(probes, Binding{Source: b.Source, Key: keyOfPartition(t.Name, i)})
		}
	}
	return probes
}

// keyOfPartition returns a partition's routing key under route.key=topic-partition.
func keyOfPartition(name string, partition int) string { return fmt.Sprintf("%s-%d", name, partition) }

func (to *Route) compare(queues, topics []*topic.Topic) (difference string, isTwice bool) {
	var reached []string
	for _, t := range topics {
		if includes(to.Queues, t) || includes(to.Captures, t) {
			reached = append(reached, t.Name)
		}
	}
	switch {
	case len(reached) == 0:
		return "can miss all listed topics; those stay with the queue's consumers", false
	case len(reached) > 1:
		return reachBoth(reached[0], reached[1]), true
	case !slices.ContainsFunc(queues, func(q *topic.Topic) bool { return includes(to.Queues, q) }):
		return fmt.Sprintf("can reach %q without reaching the queue, so the group gets more than the queue did", reached[0]), false
	}
	return "", false
}
