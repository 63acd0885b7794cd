package exchange

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/eventtopic"
	"github.com/polylog-broker/polylog/viewlayer/internal/expression"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A message makes a detour if it reaches a queue as the dead letter of another, such as a delay
// queue. If an event topic has stored it when it was published, a cutover would deliver it twice.
// The search assumes that headers, selectors and random choices let every message pass.

// DeadLetterRule says where a queue sends its dead letters.
type DeadLetterRule struct {
	Queue      *topic.Topic
	Exchange   string
	RoutingKey []byte // nil means that dead letters keep their routing key
	Anonymous  bool   // an error must not name the queue
}

func (r DeadLetterRule) label() string {
	if r.Anonymous {
		return "another queue"
	}
	return "queue " + strconv.Quote(r.Queue.Name)
}

// detourStepsMax limits a search to well under a second.
const detourStepsMax = 1_000_000

var errTooManyRoutes = errors.New("too many dead-letter routes lead to the queue to rule out duplicates")

// entrance describes publishes that can reach a topic.
type entrance struct {
	exchange *exchange
	keys     keyPattern
	always   bool // all of these publishes reach it without a detour
	// byContent is like always, except that headers and selectors can exclude some publishes.
	byContent bool
	isDetour  bool
}

type detourSearch struct {
	*graph
	steps int
}

// CheckDetours returns an error if one of the topics can store a publish that reaches the queue
// only later, as a dead letter. The rules are those of the vhost's other queues.
func (r *Router) CheckDetours(queue *topic.Topic, topics []*topic.Topic, rules []DeadLetterRule) error {
	if len(rules) == 0 {
		return nil
	}
	s := detourSearch{graph: r.graphOf(queue.Namespace)}
	entrances, via := s.entrances(queue, rules)
	certain := slices.DeleteFunc(slices.Clone(entrances), func(e entrance) bool { return !e.always })
	detours := slices.DeleteFunc(entrances, func(e entrance) bool { return !e.isDetour })
	for i := 0; i < len(topics) && len(detours) > 0; i++ {
		stored, err := s.storedBy(topics[i])
		if err != nil {
			return err
		}
		for _, d := range detours {
			for _, keys := range stored(d) {
				// A queue that gets both the publish and its dead letter has always had two messages.
				covers := func(e entrance) bool { return !s.step() || e.exchange == d.exchange && e.keys.covers(keys) }
				if !slices.ContainsFunc(certain, covers) {
					return fmt.Errorf("topic %q stores publishes to exchange %q with key %q, which %s can dead-letter into this queue, "+
						"so they would be handled twice; narrow the topic's capture patterns, bindings or route.key",
						topics[i].Name, cmp.Or(d.exchange.Name, access.DefaultExchange), keys, via[d])
				}
			}
		}
	}
	if !s.step() {
		return errTooManyRoutes
	}
	return nil
}

// DeadLetterSources returns the queues among the rules whose dead letters can reach a queue.
func (r *Router) DeadLetterSources(queue *topic.Topic, rules []DeadLetterRule) (sources []*topic.Topic) {
	if len(rules) == 0 {
		return nil
	}
	s := detourSearch{graph: r.graphOf(queue.Namespace)}
	entrances, _ := s.entrances(queue, nil)
	for _, rule := range rules {
		reaches := func(e entrance) bool {
			if e.exchange.Name != rule.Exchange || !s.step() {
				return false
			}
			if rule.RoutingKey != nil {
				return e.keys.overlaps(keyPattern(rule.RoutingKey))
			}
			return slices.ContainsFunc(s.intoTopic(rule.Queue), func(b edge) bool {
				_, passes := b.before(e)
				return s.step() && passes
			})
		}
		if slices.ContainsFunc(entrances, reaches) {
			sources = append(sources, rule.Queue)
		}
	}
	return sources
}

// step counts work, and reports whether the search may continue.
func (s *detourSearch) step() bool {
	s.steps++
	return s.steps <= detourStepsMax
}

// entrances returns all routes to a topic, and for each detour the first queue on it.
func (s *detourSearch) entrances(t *topic.Topic, rules []DeadLetterRule) (all []entrance, via map[entrance]string) {
	byExchange := map[string][]DeadLetterRule{}
	for _, rule := range rules {
		byExchange[rule.Exchange] = append(byExchange[rule.Exchange], rule)
	}
	via = map[entrance]string{}
	follow := func(edges []edge, next entrance, queue string) {
		for i := 0; i < len(edges) && s.step(); i++ {
			e, passes := edges[i].before(next)
			if _, known := via[e]; passes && !known {
				all, via[e] = append(all, e), queue
			}
		}
	}
	follow(s.intoTopic(t), entrance{keys: anyKey, always: true, byContent: true}, "")
	for i := 0; i < len(all) && s.step(); i++ {
		e := all[i]
		follow(s.intoExchange(e.exchange), e, via[e])
		for _, rule := range byExchange[e.exchange.Name] {
			if rule.RoutingKey == nil {
				follow(s.intoTopic(rule.Queue), entrance{keys: e.keys, isDetour: true}, rule.label())
			} else if s.step() && e.keys.overlaps(keyPattern(rule.RoutingKey)) {
				follow(s.intoTopic(rule.Queue), entrance{keys: anyKey, isDetour: true}, rule.label())
			}
		}
	}
	return all, via
}

// before extends an entrance backwards over the edge, and reports whether any key passes both.
func (b *edge) before(next entrance) (e entrance, passes bool) {
	kind, bound := b.from.matches, anyKey
	if !b.isAlternate && (kind == Direct || kind == Topic) {
		bound = keyPattern(b.Key)
	}
	if !bound.overlaps(next.keys) {
		return e, false
	}
	e = entrance{exchange: b.from, keys: next.keys.narrow(bound), isDetour: next.isDetour}
	matchesAlone := !b.isAlternate && (kind == Fanout || kind == Topic || kind == Headers || kind == Direct && bound.isLiteral())
	e.byContent = next.byContent && matchesAlone && bound.covers(e.keys) && next.keys.covers(e.keys)
	e.always = next.always && e.byContent && kind != Headers && b.Arguments.IsEmpty()
	return e, true
}

// storedBy returns a function that lists the keys of an entrance with which t can store a publish.
func (s *detourSearch) storedBy(t *topic.Topic) (func(entrance) []keyPattern, error) {
	own := map[string][]keyPattern{}
	entrances, _ := s.entrances(t, nil)
	for _, e := range entrances {
		own[e.exchange.Name] = append(own[e.exchange.Name], e.keys)
	}
	if t.IsRouted() {
		var rr recordRouter
		for i := 0; i == 0 || t.RoutesByPartition() && i < len(t.Shards); i++ {
			keys := anyKey
			rr.begin(t, i)
			if rr.keyFrom == "topic" || t.RoutesByPartition() {
				keys = keyPattern(rr.name)
			}
			own[string(rr.exchange)] = append(own[string(rr.exchange)], keys)
		}
	}
	capturesExchange, exchangesErr := expression.Bounded(t.Config[topic.ConfigCaptureExchanges])
	capturesKey, keysErr := expression.Bounded(t.Config[topic.ConfigCaptureKeys])
	return func(e entrance) (stored []keyPattern) {
		x := e.exchange
		if s.step() && t.Captures() && !x.Internal && capturesExchange(cmp.Or(x.Name, access.DefaultExchange)) &&
			(!e.keys.isLiteral() || capturesKey(string(e.keys))) {
			return []keyPattern{e.keys}
		}
		for i := 0; i < len(own[x.Name]) && s.step(); i++ {
			if keys := own[x.Name][i]; keys.overlaps(e.keys) {
				stored = append(stored, e.keys.narrow(keys))
			}
		}
		return stored
	}, cmp.Or(exchangesErr, keysErr)
}

// keyPattern is a set of routing keys, written like the binding key of a topic exchange.
type keyPattern string

const anyKey keyPattern = "#"

func (p keyPattern) isLiteral() bool { return eventtopic.IsLiteral(string(p)) }

// covers reports whether p has all keys of other. For two different wildcards it may return a false
// negative.
func (p keyPattern) covers(other keyPattern) bool {
	return p == anyKey || p == other || other.isLiteral() && p.overlaps(other)
}

// narrow returns a pattern with at least the keys that two overlapping patterns have in common.
func (p keyPattern) narrow(other keyPattern) keyPattern {
	if other.covers(p) {
		return p
	}
	return other
}

func (p keyPattern) overlaps(other keyPattern) bool {
	return eventtopic.Overlap(string(p), string(other))
}
