// Package plan chooses the commands that switch a vhost's services from AMQP to Kafka. It reads
// only its input, and changes nothing (docs/internals/cutover.md#plans).
//
// Every event topic copies an existing binding, so it gets exactly that binding's messages. Where
// no such topic is possible, a group reads the queue itself, and producers use an entry topic.
package plan

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/eventtopic"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Plan has the remaining steps of each vhost. Outside commands, topics have their Kafka names.
type Plan struct {
	Vhosts []Vhost `json:"vhosts"`
}

type Vhost struct {
	Name        string      `json:"name"`
	Migration   string      `json:"migration,omitempty"` // a warning, while a migration is unfinished
	Login       string      `json:"login"`
	Done        []string    `json:"done,omitempty"`         // the setup steps that are already done
	BeforeSetup string      `json:"before_setup,omitempty"` // a warning
	Setup       []Command   `json:"setup,omitzero"`
	Queues      []Service   `json:"queues,omitzero"`
	Producers   []Producer  `json:"producers,omitzero"` // the first matching entry applies
	Publishers  []Publisher `json:"publishers,omitempty"`
	Finish      []Command   `json:"finish,omitzero"`
	Notes       []string    `json:"notes,omitempty"`
}

type Command []string

// Service says how the consumers of a queue switch, or why the queue stays.
type Service struct {
	Name  string `json:"name"`
	Stays string `json:"stays,omitempty"`
	Done  bool   `json:"done,omitempty"`
	// DeadLetters means that the queue gets only rejected messages, so its switch is optional.
	DeadLetters bool `json:"dead_letter_queue,omitempty"`
	// Share is not nil if the queue's share group is the first choice. It has the commands to run
	// before the first member starts. The fields below then describe the alternative, if there is one.
	Share []Command `json:"share,omitzero"`
	// ShareSwitch says how the workers are replaced, and which answer replaces a retry.
	ShareSwitch string    `json:"share_switch,omitempty"`
	Shared      bool      `json:"shared,omitempty"` // the share group exists
	Group       string    `json:"group,omitempty"`
	Topics      []string  `json:"topics,omitempty"`
	Scale       []Command `json:"scale,omitempty"` // optional: a partition for each consumer
	Switch      []Command `json:"switch,omitzero"`
	Rollback    []Command `json:"rollback,omitempty"`
	Loses       []string  `json:"loses,omitzero"`
	Advice      []string  `json:"advice,omitempty"`
}

// Producer says where a Kafka producer writes in place of an exchange.
type Producer struct {
	Exchange string `json:"exchange"`
	Key      string `json:"key,omitempty"` // a binding key; absent means any key
	Topic    string `json:"topic"`
	RouteKey string `json:"route_key"`
}

// address represents the publishes that a binding matches.
type address struct{ exchange, key string }

type planner struct {
	*Topology
	out Vhost

	from, into  map[string][]*exchange.Binding // by source, and by queue or topic
	routed      map[string][]string            // the existing topics, by their route.exchange
	fed         map[string]bool                // exchanges that get another exchange's messages
	deadLetters map[string]bool                // dead-letter exchanges
	byName      keySet                         // the keys of dead letters to the default exchange

	// forGroups has the commands that create a dead-letter exchange's topic, if only the alternatives
	// to share groups need one.
	forGroups map[string][]Command

	created  map[string]bool     // the topics that the plan creates
	paired   map[string][]string // existing and planned topics, by exchange
	pairs    int                 // total number of paired topics
	events   map[address]string  // the topics that get exactly these publishes
	served   map[address]bool    // the addresses that an entry of out.Producers covers
	needed   map[string]bool     // exchanges that outlast the plan
	replaced map[string]bool     // queues that the plan deletes
	holds    map[string]address  // the publishes that each paired or entry topic has
	targets  map[string][]target // by exchange
	texts    map[string]string   // interned strings
	subjects map[*string]subject // of each setup command, by its first word

	budget       *budget
	users        map[string]*user   // nil if there are none
	readers      map[string][]*user // by queue, without broadReaders
	broadReaders []*user
	uses         map[use]bool
	grants       map[grant][]string
}

// For plans the vhosts that have queues or remaining steps.
func For(vhosts []*Topology) Plan { return ForQueue(vhosts, "") }

// ForQueue is like For, but keeps only the steps for the service of one queue, unless that is "".
func ForQueue(vhosts []*Topology, queue string) Plan {
	all, work := Plan{Vhosts: []Vhost{}}, &budget{budgetMax}
	for _, t := range vhosts {
		if queue != "" && t.Queues[queue] == nil {
			continue
		}
		p := newPlanner(t, work)
		p.indexUsers()
		p.planSetup()
		p.planServices()
		p.planPublishers()
		p.planGrants()
		p.planFinish()
		if queue != "" {
			p.keepOnly(queue)
		}
		p.addNotes()
		if len(p.out.Queues)+len(p.out.Producers)+len(p.out.Finish) > 0 || t.Migrating {
			all.Vhosts = append(all.Vhosts, p.out)
		}
	}
	return all
}

func newPlanner(t *Topology, work *budget) *planner {
	p := &planner{
		Topology: t, budget: work, holds: map[string]address{}, targets: map[string][]target{}, texts: map[string]string{},
		subjects: map[*string]subject{}, forGroups: map[string][]Command{},
		out: Vhost{
			Name: t.Vhost, Login: "USER", Notes: slices.Clone(t.Notes),
			Setup: []Command{}, Queues: []Service{}, Producers: []Producer{}, Finish: []Command{},
		},
		from: map[string][]*exchange.Binding{}, into: map[string][]*exchange.Binding{}, routed: map[string][]string{},
		fed: map[string]bool{}, deadLetters: map[string]bool{}, created: map[string]bool{}, paired: map[string][]string{},
		events: map[address]string{}, served: map[address]bool{}, needed: map[string]bool{}, replaced: map[string]bool{},
	}
	if t.Vhost != topic.DefaultNamespace {
		p.out.Login = t.Vhost + ":USER"
	}
	if t.Migrating {
		p.out.Migration = fmt.Sprintf("A migration into vhost %s has not finished. Finish it before you follow this plan; "+
			"'polylog import status' shows what is left.", Quote(t.Vhost))
	}
	p.indexBindings()
	for _, name := range sorted(t.Topics) {
		each := t.Topics[name]
		p.routed[each.Route.Exchange] = append(p.routed[each.Route.Exchange], name)
		if each.PairedWith != "" {
			p.paired[each.PairedWith] = append(p.paired[each.PairedWith], name)
			p.pairs++
		}
	}
	for name, q := range t.Queues {
		p.indexDeadLetters(name, q)
	}
	return p
}

func (p *planner) indexBindings() {
	for i := range p.Bindings {
		switch b := &p.Bindings[i]; {
		case p.Exchanges[b.Source] == nil:
		case b.ToExchange && p.Exchanges[b.Destination] != nil:
			p.from[b.Source], p.fed[b.Destination] = append(p.from[b.Source], b), true
		case !b.ToExchange && p.isTaken(b.Destination):
			p.from[b.Source], p.into[b.Destination] = append(p.from[b.Source], b), append(p.into[b.Destination], b)
		}
	}
	for _, x := range p.Exchanges {
		if name, has := x.alternate(); has {
			p.fed[name] = true
		}
	}
	if p.fed[""] {
		p.byName.add(eventtopic.AnyKey)
	}
}

func (p *planner) indexDeadLetters(name string, q *Queue) {
	x, has := q.deadLetterExchange()
	switch key, hasKey := q.deadLetterKey(); {
	case !has:
	case x != "":
		p.deadLetters[x] = true
	case hasKey:
		p.byName.add(key)
	default:
		for _, b := range p.into[name] {
			p.byName.add(p.addressOf(b).key)
		}
	}
}

func (p *planner) addressOf(b *exchange.Binding) address {
	if p.Exchanges[b.Source].usesKeys() {
		return address{b.Source, b.Key}
	}
	return address{b.Source, eventtopic.AnyKey}
}

func (p *planner) isTaken(name string) bool {
	return p.Queues[name] != nil || p.Topics[name] != nil || p.created[name] || p.Reserved[name] || name == topic.UndeliveredName
}

func (p *planner) note(format string, args ...any) {
	p.out.Notes = append(p.out.Notes, fmt.Sprintf(format, args...))
}

// command builds a command with its flags last, unless an argument would be mistaken for a flag.
func (p *planner) command(verb string, arguments []string, flags ...string) Command {
	if p.Vhost != topic.DefaultNamespace {
		flags = append(flags, "-vhost", p.Vhost)
	}
	if slices.ContainsFunc(arguments, func(a string) bool { return strings.HasPrefix(a, "-") }) {
		return slices.Concat(strings.Fields(verb), flags, []string{"--"}, arguments)
	}
	return slices.Concat(strings.Fields(verb), arguments, flags)
}

func sorted[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// keySet holds binding keys. With more than wildcardsCompared wildcards it matches every name,
// which keeps planning linear, and only makes a plan more cautious.
type keySet struct {
	keys      map[string]bool
	wildcards []string
}

const wildcardsCompared = 100

func (s *keySet) add(key string) {
	if s.keys == nil {
		s.keys = map[string]bool{}
	}
	if !s.keys[key] && !eventtopic.IsLiteral(key) {
		s.wildcards = append(s.wildcards, key)
	}
	s.keys[key] = true
}

func (s *keySet) mayMatch(name string) bool { return s.keys[name] || s.otherMayMatch(name) }

func (s *keySet) otherMayMatch(key string) bool {
	return len(s.wildcards) > wildcardsCompared ||
		slices.ContainsFunc(s.wildcards, func(other string) bool { return other != key && eventtopic.Overlap(other, key) })
}

// mayOverlapKey is like mayMatch, for a binding key. In a large set, a wildcard counts as a match.
func (s *keySet) mayOverlapKey(key string) bool {
	if eventtopic.IsLiteral(key) || len(s.keys) > wildcardsCompared {
		return !eventtopic.IsLiteral(key) || s.mayMatch(key)
	}
	for other := range s.keys {
		if eventtopic.Overlap(other, key) {
			return true
		}
	}
	return false
}

// mayOverlap reports whether a routing key can match two of the keys.
func (s *keySet) mayOverlap() bool { return slices.ContainsFunc(sorted(s.keys), s.otherMayMatch) }
