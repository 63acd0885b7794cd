package exchange

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/internal/cutover"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A topic is half-connected if it stands for an exchange's messages, but its Kafka records do not
// reach that exchange's queues, or the exchange's messages do not reach the topic.

// Bypass is a queue that gets an exchange's messages, and not the Kafka records of a topic.
type Bypass struct {
	Topic, Queue *topic.Topic
	Exchange     string
}

// FindBypasses returns one bypassed queue for each topic that has any. For a topic with
// route.exchange, that is any queue of the exchange: the caller knows that its records have matched
// none. The search assumes that headers and selectors let every message pass.
func (r *Router) FindBypasses(topics []*topic.Topic, except ...*topic.Topic) (all []Bypass) {
	s := r.newBypassSearch(except)
	for _, t := range topics {
		if b, found := s.bypassOf(t, nil); found {
			all = append(all, b)
		}
	}
	return all
}

func (r *Router) newBypassSearch(except []*topic.Topic) *bypassSearch {
	return &bypassSearch{r: r, except: except, leaving: map[string][]edge{}, byKey: map[string]map[string][]string{}}
}

// bypassOf finds a bypassed queue. Its arguments include the exchanges whose publishes the topic is
// known to replace, if any.
func (s *bypassSearch) bypassOf(t *topic.Topic, sources []string) (_ Bypass, found bool) {
	if !t.WarnsOfRoutes() {
		return Bypass{}, false
	}
	for _, e := range s.standsFor(t, sources) {
		if queue := s.queueBehind(e, t); queue != nil {
			return Bypass{t, queue, e.exchange.Name}, true
		}
	}
	return Bypass{}, false
}

// bypassSearch follows bindings forwards, and caches them by the id of their source.
type bypassSearch struct {
	r       *Router
	except  []*topic.Topic
	leaving map[string][]edge
	byKey   map[string]map[string][]string // the cache of exchangesWithKey
	steps   int
}

// find returns nil unless the exchange is stored.
func (s *bypassSearch) find(namespace, name string) *exchange {
	return s.r.table.Load().byKey.get(exchangeKey(namespace, name))
}

func (s *bypassSearch) edgesFrom(x *exchange) []edge {
	edges, known := s.leaving[x.id]
	if !known {
		for _, b := range s.r.BindingsFrom(x.Namespace, x.Name) {
			edges = append(edges, edge{Binding: b, from: x})
		}
		s.leaving[x.id] = edges
	}
	return edges
}

// exchangesWithKey returns the exchanges that route by key, and have a binding with this key.
func (s *bypassSearch) exchangesWithKey(namespace, key string) []string {
	if s.byKey[namespace] == nil {
		byKey := map[string][]string{}
		for _, x := range s.r.stored(namespace) {
			if !x.usesKeys() {
				continue
			}
			for _, b := range s.edgesFrom(x) {
				byKey[b.Key] = append(byKey[b.Key], x.Name)
			}
		}
		s.byKey[namespace] = byKey
	}
	return slices.Compact(slices.Clone(s.byKey[namespace][key]))
}

// standsFor returns the publishes that a topic's Kafka producers have probably replaced.
func (s *bypassSearch) standsFor(t *topic.Topic, sources []string) (all []entrance) {
	add := func(name string, keys keyPattern) {
		if x := s.find(t.Namespace, name); x != nil && x.usesKeys() {
			all = append(all, entrance{exchange: x, keys: keys})
		} else if x != nil {
			all = append(all, entrance{exchange: x, keys: anyKey})
		}
	}
	bindings := s.r.BindingsTo(t) // also refreshes the table
	if t.IsRouted() {
		add(t.Config[topic.ConfigRouteExchange], anyKey)
		return all
	}
	for _, b := range bindings {
		add(b.Source, keyPattern(b.Key))
	}
	if former, has := s.r.formerPairing(t); has {
		sources = append(slices.Clip(sources), former.exchange)
	}
	if len(sources) == 0 || slices.Contains(sources, t.Name) {
		add(t.Name, anyKey)
	}
	if len(sources) > 0 { // other exchanges merely use the same name
		for _, name := range slices.Compact(sources) {
			add(name, keyPattern(t.Name))
		}
		return all
	}
	for _, name := range s.exchangesWithKey(t.Namespace, t.Name) {
		add(name, keyPattern(t.Name))
	}
	// A binding such as "#" says nothing about the names of an exchange's events.
	namesTopic := func(b edge) bool {
		return strings.Trim(b.Key, "#*.") != "" && keyPattern(b.Key).overlaps(keyPattern(t.Name))
	}
	pairings := s.r.currentPairings().in[t.Namespace]
	for _, name := range slices.Sorted(maps.Keys(pairings)) {
		x, p := s.find(t.Namespace, name), pairings[name]
		if x != nil && p.TopicPer == perKey && slices.ContainsFunc(s.edgesFrom(x), namesTopic) && !s.r.retriesOf(p).has(t.Name) {
			add(name, keyPattern(t.Name))
		}
	}
	return all
}

// queueBehind returns a queue that some of the publishes reach, and that is not cut over to t.
func (s *bypassSearch) queueBehind(start entrance, t *topic.Topic) *topic.Topic {
	var reached set[entrance]
	reached.add(start)
	for i := 0; i < len(reached.list) && s.steps < detourStepsMax; i++ {
		for _, b := range s.edgesFrom(reached.list[i].exchange) {
			s.steps++
			e, passes := b.before(reached.list[i])
			if !passes {
				continue
			}
			if q := s.r.destinationOf(&b.Binding); q != nil && s.needsRecords(q, t) {
				return q
			}
			if x := s.find(b.Namespace, b.Destination); x != nil && b.ToExchange {
				reached.add(entrance{exchange: x, keys: e.keys})
			}
		}
	}
	return nil
}

func (s *bypassSearch) needsRecords(queue, t *topic.Topic) bool {
	return queue.IsDeclared() && !includes(s.except, queue) && cutover.Queue{Vhost: queue.Namespace, ID: queue.ID}.Starts(s.r.store, t.ID) == nil
}

// deleteInUse deletes an exchange, and reports the topics whose bindings to it nobody will
// recreate.
func (r *Router) deleteInUse(ctx context.Context, x *exchange) error {
	bindings := r.BindingsFrom(x.Namespace, x.Name)
	if err := r.delete(ctx, x); err != nil {
		return err
	}
	for _, b := range bindings {
		if t := r.destinationOf(&b); t != nil && t.WarnsOfRoutes() && r.PairedWith(t) != x.Name {
			r.topics.NoteIncident(topic.IncidentUnbound, t.Namespace, t.Name, 1, func() string { return fmt.Sprintf("%q", x.Name) })
		}
	}
	return nil
}
