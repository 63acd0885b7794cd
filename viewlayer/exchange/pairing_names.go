package exchange

import (
	"fmt"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/eventtopic"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// This file chooses the topics of a pairing.

// conflictError means that a topic's name is not available to a pairing.
type conflictError struct{ name, why string }

func (e *conflictError) Error() string {
	return fmt.Sprintf("it needs a topic named %q, which %s", e.name, e.why)
}

// planTopics skips the names that conflict if that is allowed and leaves something to pair.
func (p *pairPlan) planTopics(wanted []topic.Spec, maySkip bool) error {
	var warnings []string
	hasEntry := p.hasEntry()
	for _, s := range wanted {
		err := p.planTopic(s)
		if !errtype.Is[*conflictError](err) && !errtype.Is[*topic.NameError](err) {
			if err != nil {
				return err
			}
			continue
		}
		if p.skipped = append(p.skipped, s.Name); !maySkip || len(p.skipped) == len(wanted) && p.Match == "" && p.earlier() == nil {
			return p.refuse("%v; %s", err, p.withoutPairing())
		}
		if !hasEntry && !p.isNamesake(s.Name) {
			warnings = append(warnings, fmt.Sprintf("the binding key %q is not paired, because %v", p.binding(s.Name).Key, err))
		}
		if old := p.earlier(); old == nil || old.Wildcards[s.Name] == "" {
			delete(p.Wildcards, s.Name)
		}
	}
	if warnings != nil { // report all warnings, because each is a way to miss messages
		warnings = append(warnings, "records for a topic named like such a key can miss the key's queues; "+p.withoutPairing())
	}
	p.result.Warnings = append(warnings, p.result.Warnings...)
	return nil
}

// hasEntry reports whether the exchange has an entry topic, which serves the keys without a topic.
func (p *pairPlan) hasEntry() bool {
	all, _ := p.r.topics.List(p.namespace) // an error only adds warnings
	return slices.ContainsFunc(all, func(t *topic.Topic) bool { return p.routes(t) && isEntry(t) })
}

// isNamesake reports whether the queue with a key's name already routes its records with that key.
func (p *pairPlan) isNamesake(key string) bool {
	t, err := p.r.topics.Find(p.namespace, key)
	return err == nil && t.IsDeclared() && p.routes(t) && routesByName(t)
}

// withoutPairing describes the way to switch that works for every exchange.
func (p *pairing) withoutPairing() string {
	return fmt.Sprintf("instead, move the queues without -topics, and let Kafka producers write to a new topic with route.exchange=%q "+
		"and the routing key as the record key", p.Exchange)
}

// addWildcards gives a topic to each wildcard that overlaps no other permanent binding.
func (p *pairPlan) addWildcards() {
	var keys []string
	for _, b := range p.r.BindingsFrom(p.namespace, p.Exchange) {
		if t := p.r.destinationOf(&b); t == nil || t.IsDeclared() && !isTemporary(t) || p.r.PairedWith(t) == p.Exchange {
			keys = append(keys, b.Key)
		}
	}
	found := eventtopic.Wildcards(p.Exchange, keys)
	maps.Copy(found, p.Wildcards)
	p.Wildcards = found
}

func isTemporary(t *topic.Topic) bool { return t.Owner != "" || t.Hidden }

func (p *pairPlan) checkWildcards() error {
	if p.Wildcards == nil {
		return nil
	}
	if p.TopicPer != perKey || p.Type != Topic {
		return &ArgumentError{"wildcards", "it requires a topic exchange and -topic-per key"}
	}
	if len(p.Wildcards) > eventtopic.WildcardsMax {
		return p.refuse("at most %d of its wildcards can have topics; %s", eventtopic.WildcardsMax, p.withoutPairing())
	}
	for name, key := range p.Wildcards {
		if eventtopic.IsLiteral(key) || max(len(key), len(name)) > nameMax {
			return &ArgumentError{"wildcards", fmt.Sprintf("topic %.255q needs a wildcard of at most %d bytes", name, nameMax)}
		}
	}
	return nil
}

// findNames returns the sorted names of the topics that the exchange needs.
func (p *pairPlan) findNames() ([]string, error) {
	takesAll := func(b Binding) bool { return (p.Type == Fanout || b.Key == string(anyKey)) && p.r.leadsToQueues(&b) }
	// A topic that copies a binding takes nothing from the alternate exchange.
	if p.x.alternate != nil && (p.Match != "" || p.TopicPer == perExchange && !slices.ContainsFunc(p.r.BindingsFrom(p.namespace, p.Exchange), takesAll)) {
		p.warn("once a paired topic has a reader, its messages no longer go to the alternate exchange %q", p.x.alternate)
	}
	if p.TopicPer == perExchange {
		return []string{p.Exchange}, nil
	}
	names, others := p.r.boundKeys(p.pairing)
	wildcards, retries, deleted := slices.Collect(maps.Values(p.Wildcards)), p.r.retriesOf(p.pairing), p.r.deletedTopics(p.namespace)[p.Exchange]
	for name, key := range p.Wildcards {
		if retries.events()[key] {
			names[name] = true
		}
	}
	for name, d := range deleted {
		if !d.Optional {
			names[name] = true
		}
	}
	if p.hasEntry() {
		others = nil
	}
	for _, key := range others {
		if keyPattern(key).isLiteral() {
			p.warn("the binding key %q gets no topic, because it is not a valid topic name or only temporary queues use it", key)
		} else if p.Match == "" && p.Wildcards != nil && !slices.Contains(wildcards, key) {
			p.warn("the wildcard %q gets no topic, because it overlaps another key or only temporary queues use it; "+
				"let its Kafka producers write to a new topic %q with route.exchange=%q", key, eventtopic.Entry(p.Exchange), p.Exchange)
		} else if p.Match == "" && p.Wildcards == nil {
			p.warn("the wildcard %q may match routing keys that have no topic; add -match to pair such topics when they are created, "+
				"or -wildcards if it overlaps no other key", key)
		}
	}
	all, err := p.r.topics.List(p.namespace)
	isNewPattern := p.earlier() == nil || p.earlier().Match != p.Match
	isOther := func(o *pairing) bool { return o.Exchange != p.Exchange }
	for _, t := range all {
		switch {
		case p.r.PairedWith(t) == p.Exchange && p.claims(t.Name) && retries.has(t.Name):
			names[t.Name] = true
			if !p.routes(t) { // the operator has followed the warning
				delete(names, t.Name)
			} else if t.WarnsOfRoutes() {
				p.warn("%s", routedRetriesWarning(t.Name))
			}
		case p.r.PairedWith(t) == p.Exchange, deleted[t.Name].Exchange != nil:
			names[t.Name] = true
		case names[t.Name] || p.matches == nil || t.IsReadOnly() || t.Hidden || !p.matches(t.Name):
		case isNewPattern && t.IsRouted() && !p.routes(t):
			return nil, p.refuse("%q matches the pattern and %s; narrow -match", t.Name, p.whyUnfit(t))
		case p.whyUnfit(t) != "":
			p.warn("%q is not paired, because it %s", t.Name, p.whyUnfit(t))
		case !p.routes(t) && retries.has(t.Name):
			p.warn("%q is not paired, because it looks like a retry or dead-letter topic; if it is an event, set its route.exchange, and repeat the command", t.Name)
		case !p.routes(t) && slices.ContainsFunc(p.existing.claiming(p.namespace, t.Name), isOther):
			p.warn("%q is not paired, because it matches another pairing too; set its route.exchange, and repeat the command", t.Name)
		default:
			names[t.Name] = true
		}
	}
	if len(names) == 0 && p.Match == "" {
		p.warn("no binding key names a topic yet; repeat the command after the applications have bound their queues")
	}
	return slices.Sorted(maps.Keys(names)), err
}

// boundKeys returns the exchange's binding keys that name topics, and the sorted other ones. The
// keys of temporary queues often contain IDs, so they name no topic.
func (r *Router) boundKeys(p *pairing) (names map[string]bool, others []string) {
	names = map[string]bool{}
	for _, b := range r.BindingsFrom(p.namespace, p.Exchange) {
		t := r.destinationOf(&b)
		switch {
		case t != nil && !t.IsDeclared() && t.Name != b.Key:
		case t != nil && isTemporary(t), !keyPattern(b.Key).isLiteral(), topic.CheckAMQPName(b.Key) != nil:
			others = append(others, b.Key)
		default:
			names[b.Key] = true
		}
	}
	slices.Sort(others)
	return names, slices.DeleteFunc(slices.Compact(others), func(key string) bool { return names[key] })
}
