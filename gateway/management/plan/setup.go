package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/eventtopic"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// These are the values of route.key.
const fromKey, fromTopic, fromPartition = "key", "topic", "topic-partition"

// entryRetention can be short, because the queues have their own copies of the records.
const entryRetention = "retention.ms=3600000"

// planSetup gives the publishers of each exchange their topics.
func (p *planner) planSetup() {
	var first, last []*Exchange // a dead-letter exchange often repeats the keys of a more useful one
	var unused []*Exchange
	isUnused := p.exchangesWithoutProducers()
	for _, name := range sorted(p.Exchanges) {
		switch x := p.Exchanges[name]; {
		case x.Internal:
		case strings.TrimSpace(name) != name: // route.exchange would name the exchange without the spaces
			p.note("Kafka producers cannot reach exchange %s, because its name starts or ends with a space. "+
				"Bind it to a new fanout exchange, and plan again.", Quote(name))
		case isUnused[name]:
			unused = append(unused, x)
		case p.deadLetters[name]:
			last = append(last, x)
		default:
			first = append(first, x)
		}
	}
	all := append(first, last...)
	for _, x := range all {
		p.keepPaired(x)
		if p.isPairable(x) && !p.isSettled(x) && !p.pairWhole(x) && x.usesKeys() {
			p.pairKeys(x)
		}
		p.routeNamesakes(x)
	}
	for _, x := range all {
		p.addEntry(x)
	}
	for _, x := range unused {
		setup, producers := p.out.Setup, p.out.Producers
		p.addEntry(x)
		p.forGroups[x.Name], p.out.Setup, p.out.Producers = slices.Clone(p.out.Setup[len(setup):]), setup, producers
	}
	// A pairing warns about the keys that get no topic, unless other steps have covered them.
	isPairing := func(c Command) int { return strings.Count(c[1], "pair") }
	slices.SortStableFunc(p.out.Setup, func(a, b Command) int { return isPairing(a) - isPairing(b) })
	for name, q := range p.Queues {
		if (len(p.into[name]) == 0 || q.Addressed && q.Route == Route{} && q.Cutover == nil) && !q.Exclusive && !p.mayVanish(q) {
			p.out.Producers = append(p.out.Producers, Producer{"", name, topic.KafkaName(name), fromTopic})
		}
	}
	slices.SortStableFunc(p.out.Producers, func(a, b Producer) int {
		return cmp.Or(cmp.Compare(a.Exchange, b.Exchange), cmp.Compare(a.breadth(), b.breadth()), cmp.Compare(a.Key, b.Key))
	})
}

// mayVanish reports whether a delay queue exists only while AMQP publishers keep declaring it. A
// Kafka producer would create a plain topic in its place, whose records never return.
func (p *planner) mayVanish(q *Queue) bool { return q.expires() && p.isDelay(q) }

func (p Producer) breadth() int {
	switch {
	case p.Key == "":
		return 2
	case !eventtopic.IsLiteral(p.Key):
		return 1
	}
	return 0
}

func (p *planner) setUp(x *Exchange, verb string, arguments []string, flags ...string) {
	c := p.command(verb, arguments, flags...)
	p.out.Setup, p.subjects[&c[0]] = append(p.out.Setup, c), subject{exchange: x.Name}
}

func (p *planner) serve(a address, name, routeKey string) {
	p.served[a], p.targets[a.exchange] = true, append(p.targets[a.exchange], target{name, a.key})
	if a.key == eventtopic.AnyKey {
		a.key = ""
	}
	p.out.Producers = append(p.out.Producers, Producer{a.exchange, a.key, topic.KafkaName(name), cmp.Or(routeKey, fromKey)})
}

// keepPaired uses the topics that are already connected to the exchange.
func (p *planner) keepPaired(x *Exchange) {
	if x.TopicPer != "" {
		p.out.Done = append(p.out.Done, fmt.Sprintf("exchange %s is paired", Quote(x.Name)))
	}
	for _, name := range p.paired[x.Name] {
		t, bindings := p.Topics[name], p.into[name]
		if t.Route.Exchange != x.Name || len(bindings) != 1 || bindings[0].Source != x.Name {
			p.needed[x.Name] = p.needed[x.Name] || len(bindings) > 1
			continue
		}
		a := p.addressOf(bindings[0])
		p.holds[name] = a
		if !t.NoCutover && !p.fed[x.Name] && (x.usesKeys() || x.Type == exchange.Fanout) {
			p.events[a] = name
		}
		if t.Route.Key == fromTopic && a.key != name && !p.takesAll(x) {
			a.key = name // the topic's records have no other routing key
		}
		p.serve(a, name, t.Route.Key)
	}
}

func (p *planner) isPairable(x *Exchange) bool {
	// A paired topic would take the messages that such a binding leaves to the alternate exchange.
	isUnsteady := func(b *exchange.Binding) bool { return !b.Arguments.IsEmpty() || p.leadsToTemporary(b) }
	if _, has := x.alternate(); has && slices.ContainsFunc(p.from[x.Name], isUnsteady) {
		return false
	}
	return (x.usesKeys() || x.Type == exchange.Fanout) && !p.fed[x.Name] && x.TopicPer != "exchange" &&
		slices.ContainsFunc(p.from[x.Name], func(b *exchange.Binding) bool { return !p.leadsToTemporary(b) })
}

func (p *planner) leadsToTemporary(b *exchange.Binding) bool {
	q := p.Queues[b.Destination]
	return !b.ToExchange && q != nil && q.isTemporary()
}

// isSettled reports whether the producers have an entry topic, and no service could still use a new
// event topic. The finishing steps free names, which must not start another setup.
func (p *planner) isSettled(x *Exchange) bool {
	return p.existingEntry(x) != "" && !slices.ContainsFunc(p.from[x.Name], func(b *exchange.Binding) bool {
		q := p.Queues[b.Destination]
		return !b.ToExchange && q != nil && p.whyStays(b.Destination) == "" && (q.Group == "" || q.Cutover != nil) && !p.served[p.addressOf(b)]
	})
}

// takesAll reports whether no binding depends on the routing key.
func (p *planner) takesAll(x *Exchange) bool {
	return x.Type != exchange.Direct &&
		!slices.ContainsFunc(p.from[x.Name], func(b *exchange.Binding) bool { return p.addressOf(b).key != eventtopic.AnyKey })
}

// pairWhole reports whether the exchange gets a single topic with its own name.
func (p *planner) pairWhole(x *Exchange) bool {
	isLegal := topic.CheckAMQPName(x.Name) == nil && topic.KafkaName(x.Name) == x.Name
	if x.TopicPer != "" || !p.takesAll(x) || !isLegal || p.isTaken(x.Name) || p.pairs >= eventtopic.PairedMax {
		return false
	}
	p.setUp(x, "exchange pair", []string{x.Name, "route.key=key"}, "-topic-per", "exchange")
	p.addEvent(address{x.Name, eventtopic.AnyKey}, x.Name, fromKey)
	return true
}

func (p *planner) addEvent(a address, name, routeKey string) {
	p.created[name], p.events[a], p.paired[a.exchange] = true, name, append(p.paired[a.exchange], name)
	p.holds[name] = a
	p.pairs++
	p.serve(a, name, routeKey)
}

// topicsOfKeys returns the binding keys for which a pairing would create topics, by name.
func (p *planner) topicsOfKeys(x *Exchange) map[string]string {
	var keys []string
	for _, b := range p.from[x.Name] {
		if q := p.Queues[b.Destination]; b.ToExchange || q != nil && !q.Exclusive || p.isPairedBinding(b) {
			keys = append(keys, b.Key)
		}
	}
	byName := map[string]string{}
	if x.Type == exchange.Topic {
		byName = eventtopic.Wildcards(x.Name, keys)
	}
	for _, key := range keys {
		if eventtopic.IsLiteral(key) && topic.CheckAMQPName(key) == nil {
			byName[key] = key
		}
	}
	return byName
}

func (p *planner) isPairedBinding(b *exchange.Binding) bool {
	t := p.Topics[b.Destination]
	return !b.ToExchange && t != nil && t.PairedWith == b.Source
}

func (p *planner) pairKeys(x *Exchange) {
	keys := p.topicsOfKeys(x)
	var free []string
	for _, name := range sorted(keys) {
		t := p.Topics[name]
		if t != nil && !t.Unpairable && t.PairedWith == "" && cmp.Or(t.Route.Exchange, x.Name) == x.Name {
			p.note("Exchange %s gets no new event topics, because pairing would also connect the existing topic %s. "+
				"If that topic is meant for its messages, pair the exchange and plan again.", Quote(x.Name), Quote(name))
			return
		}
		if !p.isTaken(name) {
			free = append(free, name)
		}
	}
	if len(free) == 0 || p.pairs+len(free) > eventtopic.PairedMax {
		return
	}
	flags := []string{"-topic-per", "key"}
	for _, name := range free {
		routeKey := fromTopic
		if keys[name] != name {
			routeKey, flags = fromKey, append(flags[:2], "-wildcards")
		}
		p.addEvent(address{x.Name, keys[name]}, name, routeKey)
	}
	p.setUp(x, "exchange pair", []string{x.Name}, flags...)
}

// routeNamesakes uses a queue as its event's topic if it has the same name as its only binding key.
func (p *planner) routeNamesakes(x *Exchange) {
	for _, b := range p.from[x.Name] {
		q := p.Queues[b.Destination]
		isNamesake := x.usesKeys() && !b.ToExchange && q != nil && b.Destination == b.Key && eventtopic.IsLiteral(b.Key)
		if !isNamesake || len(p.into[b.Key]) > 1 || !b.Arguments.IsEmpty() || q.Kind == policy.Stream || q.isTemporary() || q.Cutover != nil {
			continue
		}
		if q.expires() { // its route would go with it
			continue
		}
		switch q.Route {
		case Route{}:
			if q.Addressed { // the messages of those publishers would then reach the other queues too
				continue
			}
			p.setUp(x, "topic set", []string{b.Key, "route.exchange=" + x.Name, "route.key=topic"})
		case Route{x.Name, fromTopic}:
			p.out.Done = append(p.out.Done, fmt.Sprintf("queue %s routes to %s", Quote(b.Key), Quote(x.Name)))
		default:
			continue
		}
		p.serve(p.addressOf(b), b.Key, fromTopic)
	}
}

func (p *planner) existingEntry(x *Exchange) string {
	usual := eventtopic.Entry(x.Name)
	for _, name := range p.routed[x.Name] {
		if strings.HasPrefix(name, usual) && p.Topics[name].Route.Key == "" && len(p.into[name]) == 0 {
			return name
		}
	}
	return ""
}

// addEntry adds a topic for the routing keys that have none yet.
func (p *planner) addEntry(x *Exchange) {
	all, usual := address{x.Name, eventtopic.AnyKey}, eventtopic.Entry(x.Name)
	if p.served[all] {
		return
	}
	if name := p.existingEntry(x); name != "" {
		p.out.Done = append(p.out.Done, fmt.Sprintf("topic %s routes to %s", Quote(name), Quote(x.Name)))
		p.serve(all, name, fromKey)
		return
	}
	_, hasAlternate := x.alternate()
	isBoundLater := p.FromFile && len(p.from[x.Name]) == 0 && !exchange.IsPredeclared(x.Name)
	if !hasAlternate && !isBoundLater && !slices.ContainsFunc(p.from[x.Name], func(b *exchange.Binding) bool { return !p.served[p.addressOf(b)] }) {
		return
	}
	name := usual
	for n := len(p.created); p.isTaken(name); n++ {
		name = usual + "-" + strconv.Itoa(n)
	}
	p.created[name], p.needed[x.Name], p.holds[name] = true, true, all
	p.setUp(x, "topic create", []string{name, "route.exchange=" + x.Name, entryRetention}, "-if-not-exists")
	p.serve(all, name, fromKey)
}
