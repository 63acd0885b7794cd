package exchange

import (
	"fmt"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/internal/cutover"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A rollback finds a queue's messages among the records of its event topics by routing them again.

// PartitionRerouter returns a function that turns the current record of a partition into the
// message that a queue would have got, and says whether today's bindings route it to that queue.
// The message is valid until the next call. The function belongs to one goroutine.
func (r *Router) PartitionRerouter(queue *topic.Topic) func(*topic.Topic, int, *record.Iter) (message.Published, cutover.Match, error) {
	rr := &rerouter{r: r, queue: queue}
	rr.route.FromMQTT = true // MQTT subscribers have already had the messages
	return rr.reroute
}

type rerouter struct {
	recordRouter
	r        *Router
	queue    *topic.Topic
	upstream map[string]bool // the cache of leadsToQueue
}

// leadsToQueue builds the vhost's graph on its first call, because few records need it.
func (rr *rerouter) leadsToQueue(exchange string) bool {
	if rr.upstream == nil {
		_, rr.upstream = rr.r.graphOf(rr.queue.Namespace).upstream(rr.queue)
	}
	return rr.upstream[exchange]
}

func (rr *rerouter) reroute(t *topic.Topic, partition int, it *record.Iter) (message.Published, cutover.Match, error) {
	rr.route.exchanges.reset() // otherwise the default exchange would keep the last record's exchanges
	fromKafka := message.IsFromKafka(it.Record())
	if fromKafka && t.IsRouted() {
		rr.begin(t, partition)
		if rr.routeRecord(rr.r, it) == nil {
			return rr.route.Message, rr.match(), nil
		}
	}
	m, err := rr.converter.Again(it.Record(), it.Timestamp(), message.Origin{Topic: t.Name, Profile: t.HeaderProfile(), ContentType: t.ContentType()})
	if err != nil || fromKafka {
		return m, cutover.Unrouted, err
	}
	match := cutover.Uncertain
	if rr.r.RouteDelayed(t.Namespace, string(m.Exchange), &m, t.ID, &rr.route) == nil {
		match = rr.match()
	}
	if match == cutover.Unrouted && rr.hidesRoute(t, &m) {
		match = cutover.Uncertain
	}
	return m, match, nil
}

func (rr *rerouter) match() cutover.Match {
	for _, x := range rr.route.exchanges.list {
		if x.matches != Random || !rr.leadsToQueue(x.Name) {
			continue
		}
		if root := rr.r.table.Load().tries.get(x.id); root != nil && root.targets.len() > 1 {
			return cutover.Uncertain
		}
	}
	if includes(rr.route.Queues, rr.queue) {
		return cutover.Routed
	}
	return cutover.Unrouted
}

// hidesRoute reports whether a message of t may have reached the queue by more than its address.
func (rr *rerouter) hidesRoute(t *topic.Topic, m *message.Published) bool {
	switch exchange, key := borrow(m.Exchange), borrow(m.RoutingKey); {
	case len(m.Blind) > 0 && rr.leadsToQueue(exchange):
		return true
	case exchange == message.TopicExchange: // MQTT's first level or an AMQP 1.0 address names the queue
		return strings.HasPrefix(key+".", rr.queue.Name+".")
	default: // an MQTT publish has no address in its own topic, unless that topic is bound
		return exchange == "" && key == t.Name && !t.IsClosedToMQTT() && rr.leadsToQueue(message.TopicExchange)
	}
}

// routeNamesMax limits the bytes of the routes' names, which a cutover stores in one key.
const routeNamesMax = 256 << 10

// RoutesTo returns the bindings and settings that route the topics' messages to the queue. While
// none of them changes, a message that has reached the queue would reach it again.
func (r *Router) RoutesTo(queue *topic.Topic, topics []*topic.Topic) []cutover.Route {
	return r.graphOf(queue.Namespace).routesTo(queue, topics)
}

func (g *graph) routesTo(queue *topic.Topic, topics []*topic.Topic) (routes []cutover.Route) {
	size := 0
	add := func(name string, definition ...any) {
		routes = append(routes, cutover.Route{Name: name, Digest: xxhash.Sum64(fmt.Appendf(nil, "%q", definition))})
		size += len(name)
	}
	edges, _ := g.upstream(queue)
	var competing set[*exchange] // exchanges whose other bindings can take messages away from the queue
	for _, e := range edges {
		if e.isAlternate || e.from.matches == ConsistentHash {
			competing.add(e.from)
		} else {
			add(fmt.Sprintf("the binding of %q to exchange %q with key %q", e.Destination, e.Source, e.Key), e.from.matches, bindingKey("", "", &e.Binding))
		}
	}
	for _, x := range competing.list {
		var all []string
		for _, b := range g.r.BindingsFrom(x.Namespace, x.Name) {
			all = append(all, bindingKey("", b.Destination, &b))
		}
		slices.Sort(all)
		add(fmt.Sprintf("the routing of exchange %q", x.Name), x.matches, x.alternate, x.hashHeader, x.hashProperty, all)
	}
	for _, t := range topics {
		if t.IsRouted() {
			add(fmt.Sprintf("the route.exchange or route.key of topic %q", t.Name), t.Config[topic.ConfigRouteExchange], t.Config[topic.ConfigRouteKey])
		}
	}
	if size <= routeNamesMax {
		return routes
	}
	all := cutover.Route{Name: "one of the bindings that lead to the queue"}
	for _, route := range routes {
		all.Digest += hashPair(xxhash.Sum64String(route.Name), route.Digest)
	}
	return []cutover.Route{all}
}
