package exchange

import (
	"fmt"
	"slices"
	"strconv"
	"sync"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A producer that switches to Kafka usually writes to a topic that is named like its routing key or
// its exchange. This file compares the topic's route with that of the remembered AMQP publishes.

// CheckProducers records incidents for the Kafka records that this node has stored since the last
// call. The write path only counts them, because checking them requires a search of the bindings.
// withoutGroups removes the topics that a consumer group reads.
func (r *Router) CheckProducers(vhosts []string, withoutGroups func([]*topic.Topic) []*topic.Topic) {
	c, counts := r.newProducerCheck(), map[*topic.Topic]topic.Produced{}
	var toItself, strays []*topic.Topic
	r.topics.TakeProduced(func(t *topic.Topic, n topic.Produced) {
		counts[t] = n
		if t.IsReadOnly() || t.SilencesRoutes() {
			return
		}
		c.checkContentType(t, n.Untyped)
		switch missed, isKnown := c.checkQueues(t); {
		case missed != nil && t.IsRouted():
			missed.note(topic.IncidentMisrouted, n.All)
		case missed != nil:
			missed.note(topic.IncidentHalfConnected, n.All)
		case n.ToItself > 0:
			toItself = append(toItself, t)
		case !isKnown && !t.IsRouted() && t.WarnsOfRoutes() && !t.IsMQTT() && !r.topics.HasBeenFetched(t):
			strays = append(strays, t)
		}
	})
	for _, b := range r.FindBypasses(withoutGroups(toItself)) {
		b.note(topic.IncidentUnrouted, counts[b.Topic].ToItself)
	}
	for _, t := range withoutGroups(strays) {
		if i := slices.IndexFunc(vhosts, func(vhost string) bool { return c.belongsIn(vhost, t) }); i >= 0 {
			r.topics.NoteIncident(topic.IncidentWrongVhost, t.Namespace, t.Name, counts[t].All, func() string { return strconv.Quote(vhosts[i]) })
		}
	}
}

// MisroutingCheck returns a function that reports whether CheckProducers would still find a queue
// that misses a topic's records. The function caches the routes, so use it only briefly.
func (r *Router) MisroutingCheck() func(*topic.Topic) bool {
	c := sync.OnceValue(r.newProducerCheck)
	return func(t *topic.Topic) bool {
		missed, _ := c().checkQueues(t)
		return missed != nil
	}
}

func (b Bypass) note(kind topic.IncidentKind, records int64) {
	b.Topic.Catalog().NoteIncident(kind, b.Topic.Namespace, b.Topic.Name, records, func() string {
		return fmt.Sprintf("%q of exchange %q", b.Queue.Name, b.Exchange)
	})
}

type producerCheck struct {
	r       *Router
	search  *bypassSearch
	index   func() map[[2]string][]RecentPublish
	entries map[string]map[string][]*topic.Topic // routed topics, by vhost and route.exchange
	routes  map[[3]string][]*topic.Topic         // by vhost, exchange and routing key
	route   Route
}

func (r *Router) newProducerCheck() *producerCheck {
	r.Refresh()
	return &producerCheck{
		r: r, search: r.newBypassSearch(nil), index: sync.OnceValue(r.indexPublishes), route: Route{isProbe: true},
		entries: map[string]map[string][]*topic.Topic{}, routes: map[[3]string][]*topic.Topic{},
	}
}

// indexPublishes lists each publish under its vhost with its key, and with its exchange.
func (r *Router) indexPublishes() map[[2]string][]RecentPublish {
	index := map[[2]string][]RecentPublish{}
	for _, p := range r.publishes.All("") {
		for _, name := range slices.Compact([]string{p.Exchange, string(p.Key)}) {
			if at := [2]string{p.Vhost, name}; !p.Omitted {
				index[at] = append(index[at], p)
			}
		}
	}
	return index
}

func (c *producerCheck) named(vhost, name string) []RecentPublish {
	return c.index()[[2]string{vhost, name}]
}

// destinations returns the queues and topics that a message without headers would reach now.
func (c *producerCheck) destinations(vhost, exchange string, key []byte) []*topic.Topic {
	if exchange == "" { // routing would mark the queue as used
		if t, err := c.r.topics.FindBytes(vhost, key); err == nil {
			return []*topic.Topic{t}
		}
		return nil
	}
	at := [3]string{vhost, exchange, string(key)}
	queues, known := c.routes[at]
	// Routing fails if the exchange is gone.
	if !known && c.r.route(vhost, &message.Published{Exchange: []byte(exchange), RoutingKey: key}, &c.route) == nil {
		queues = slices.Clone(c.route.Queues)
		c.routes[at] = queues
	}
	return queues
}

// missedQueue returns a queue that a publish reaches, but that gets no record of a producer that
// writes to t instead.
func (c *producerCheck) missedQueue(t *topic.Topic, p RecentPublish) *topic.Topic {
	reached, exchange, key := []*topic.Topic{t}, t.Config[topic.ConfigRouteExchange], p.Key
	if routesByName(t) {
		key = []byte(t.Name)
	}
	if t.IsRouted() {
		if exchange == p.Exchange && slices.Equal(key, p.Key) {
			return nil
		}
		reached = append(reached, c.destinations(t.Namespace, exchange, key)...)
	}
	for _, q := range c.destinations(t.Namespace, p.Exchange, p.Key) {
		if !slices.ContainsFunc(reached, func(other *topic.Topic) bool { return other.ID == q.ID || !c.search.needsRecords(q, other) }) {
			return q
		}
	}
	return nil
}

func routesByName(t *topic.Topic) bool { return t.Config[topic.ConfigRouteKey] == "topic" }

// hasEventTopic reports whether a publish has reached a topic that routes back to its exchange.
func hasEventTopic(p RecentPublish, reached []*topic.Topic) bool {
	return slices.ContainsFunc(reached, func(t *topic.Topic) bool { return t.IsRouted() && t.Config[topic.ConfigRouteExchange] == p.Exchange })
}

// hasOtherTopic reports whether a publish's producer can switch to a topic other than t.
func (c *producerCheck) hasOtherTopic(t *topic.Topic, p RecentPublish) bool {
	if t.IsRouted() && hasEventTopic(p, c.destinations(t.Namespace, p.Exchange, p.Key)) {
		return true
	}
	if c.entries[t.Namespace] == nil {
		byExchange := map[string][]*topic.Topic{}
		all, _ := c.r.topics.List(t.Namespace) // every request that lists topics reports the error
		for _, other := range all {
			if exchange := other.Config[topic.ConfigRouteExchange]; exchange != "" && (!routesByName(other) || other.Name == exchange) {
				byExchange[exchange] = append(byExchange[exchange], other)
			}
		}
		c.entries[t.Namespace] = byExchange
	}
	return slices.ContainsFunc(c.entries[t.Namespace][p.Exchange], func(other *topic.Topic) bool { return other.ID != t.ID })
}

// checkQueues returns a queue that misses t's records, or nil. isKnown means that a remembered
// publish or a former pairing explains the topic's name.
func (c *producerCheck) checkQueues(t *topic.Topic) (_ *Bypass, isKnown bool) {
	publishes := c.named(t.Namespace, t.Name)
	missed := make([]*topic.Topic, len(publishes))
	for i, p := range publishes {
		missed[i] = c.missedQueue(t, p)
	}
	// Several exchanges can use one key. If the topic serves one, the others may have their own.
	_, wasPaired := c.r.store.Get(unpairedKey(t))
	servesOne := wasPaired || slices.Contains(missed, nil)
	var sources []string
	for i, p := range publishes {
		switch {
		case missed[i] == nil && t.IsRouted(), servesOne && c.hasOtherTopic(t, p):
		case missed[i] == nil:
			sources = append(sources, p.Exchange)
		default:
			return &Bypass{t, missed[i], p.Exchange}, true
		}
	}
	// The names still matter for what is not remembered: headers, and keys that nobody has published.
	if !t.IsRouted() {
		if b, found := c.search.bypassOf(t, sources); found {
			return &b, true
		}
	}
	return nil, wasPaired || len(publishes) > 0
}

// checkContentType reports records without a content type, if AMQP consumers used to get one.
func (c *producerCheck) checkContentType(t *topic.Topic, untyped int64) {
	if untyped == 0 || t.ContentType() != "" {
		return
	}
	exchange, candidates := t.Config[topic.ConfigRouteExchange], c.named(t.Namespace, t.Name)
	if t.IsRouted() && !routesByName(t) {
		candidates = c.replacedBy(t, exchange)
	}
	for _, p := range candidates {
		if p.ContentType == "" || t.IsRouted() && p.Exchange != exchange {
			continue
		}
		queues := c.destinations(t.Namespace, p.Exchange, p.Key)
		decodes := func(q *topic.Topic) bool {
			return (t.IsRouted() || q.ID == t.ID) && q.MovedTo == "" && c.search.needsRecords(q, t)
		}
		// Without headers, the route of a headers exchange is unknown.
		if len(queues) == 0 && t.IsRouted() || slices.ContainsFunc(queues, decodes) {
			c.r.topics.NoteIncident(topic.IncidentContentType, t.Namespace, t.Name, untyped, func() string { return strconv.Quote(p.ContentType) })
			return
		}
	}
}

// replacedBy returns the publishes whose producers switch to t, whose records choose their routing
// keys. A paired topic replaces the publishes that reach it. Another topic replaces those without
// an event topic, or all publishes if each has an event topic.
func (c *producerCheck) replacedBy(t *topic.Topic, exchange string) []RecentPublish {
	all, isPaired := c.named(t.Namespace, exchange), c.r.PairedWith(t) == exchange
	own := slices.DeleteFunc(slices.Clone(all), func(p RecentPublish) bool {
		reached := c.destinations(t.Namespace, p.Exchange, p.Key)
		return p.Exchange != exchange || !includes(reached, t) && (isPaired || hasEventTopic(p, reached))
	})
	if len(own) == 0 && !isPaired {
		return all
	}
	return own
}

// belongsIn reports whether another vhost expects the records that an unread topic gets.
func (c *producerCheck) belongsIn(vhost string, t *topic.Topic) bool {
	if vhost == t.Namespace {
		return false
	}
	if namesake, err := c.r.topics.Find(vhost, t.Name); err == nil && (namesake.IsRouted() || c.r.PairedWith(namesake) != "") {
		return true
	}
	return slices.ContainsFunc(c.named(vhost, t.Name), func(p RecentPublish) bool { return len(c.destinations(vhost, p.Exchange, p.Key)) > 0 })
}
