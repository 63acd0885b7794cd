package sidebyside

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/importer/rabbitnodes"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/viewlayer/feed"
)

// class says how the importer treats a queue.
type class int

const (
	absent     class = iota
	shared           // both brokers have the queue under the same name
	private          // the queue belongs to one client, and gets a proxy queue on the other broker
	proxyQueue       // the queue represents a private queue of the other broker
	relay            // the queue collects the messages for a bound topic; see relays.go
	unjoined         // a stream, an MQTT session, the lock, or a queue that was not selected
)

// item is the checksum that identifies an object in the agreed state.
type item string

func itemOf(parts ...string) item {
	sum := sha256.Sum256([]byte(strings.Join(parts, "\x00")))
	return item(base64.RawURLEncoding.EncodeToString(sum[:12]))
}

func queueItem(name string) item    { return itemOf("queue", name) }
func exchangeItem(name string) item { return itemOf("exchange", name) }

func bindingItem(b *importapi.Binding) item {
	return itemOf("binding", b.Source, b.DestinationType, b.Destination, b.Key, canonical(b.Arguments, ""))
}

// canonical returns arguments as a string that is the same for both brokers.
func canonical(arguments json.RawMessage, without string) string {
	var table map[string]any
	if len(arguments) <= len("{}") || json.Unmarshal(arguments, &table) != nil {
		return "{}"
	}
	delete(table, without)
	text, _ := json.Marshal(table) // the table was decoded from JSON
	return string(text)
}

// object is an exchange, a queue or a binding. One of the three pointers is set.
type object struct {
	exchange *importapi.Exchange
	queue    *importapi.Queue
	binding  *importapi.Binding
	// isDurable means that the object survives a restart of its broker.
	isDurable bool
	// version identifies the object in the agreed state. Two copies that differ have different
	// versions, so the deletion of one says nothing about the other.
	version item
}

func (o object) name(vhost string) string {
	switch {
	case o.exchange != nil:
		return importapi.Object("exchange", o.exchange.Name, vhost)
	case o.queue != nil:
		return importapi.Object("queue", o.queue.Name, vhost)
	}
	b := o.binding
	return fmt.Sprintf("binding of '%s' to '%s' by '%s' in vhost '%s'", b.Source, b.Destination, b.Key, vhost)
}

// shape returns the properties that a redeclaration of a queue or an exchange must repeat.
func (o object) shape() string {
	if q := o.queue; q != nil { // RabbitMQ adds the type to the arguments
		return fmt.Sprintf("%s, durable=%t, auto-delete=%t, %s", q.Type, q.Durable, q.AutoDelete, canonical(q.Arguments, "x-queue-type"))
	}
	x := o.exchange
	return fmt.Sprintf("%s, durable=%t, auto-delete=%t, internal=%t, %s", x.Type, x.Durable, x.AutoDelete, x.Internal, canonical(x.Arguments, ""))
}

// view is one broker's topology at one poll. It is immutable once a session has published it.
type view struct {
	began   time.Time
	queues  map[string]*importapi.Queue
	classes map[string]class
	objects map[item]object // all objects that both brokers should have
	// forProxyQueues are the bindings of the private queues, as their proxy queues should have them.
	// ofProxyQueues are the bindings that the proxy queues on this broker have.
	forProxyQueues, ofProxyQueues map[item]*importapi.Binding
	ofRelays                      map[item]*importapi.Binding // the bindings that the relays have
	boundTopics                   []importapi.BoundTopic      // nil for the source
	shovelQueues                  []string                    // see importapi.Topology
	sources                       map[string]bool             // the exchanges that have bindings
	bindings                      []importapi.Binding         // as listed, plus those created in this poll
	policyExpires                 bool                        // only the node reports this

	nodes      rabbitnodes.Nodes // see listing
	placements map[string]rabbitnodes.Placement
}

func newView(t importapi.Topology, began time.Time, isChosen func(string) bool) *view {
	v := &view{
		began: began, queues: make(map[string]*importapi.Queue, len(t.Queues)), classes: make(map[string]class, len(t.Queues)),
		objects: make(map[item]object, len(t.Queues)+len(t.Bindings)), sources: map[string]bool{}, bindings: t.Bindings,
		forProxyQueues: map[item]*importapi.Binding{}, ofProxyQueues: map[item]*importapi.Binding{}, policyExpires: t.PolicyExpires,
		ofRelays: map[item]*importapi.Binding{}, boundTopics: t.BoundTopics, shovelQueues: t.ShovelQueues,
	}
	isTransient := map[string]bool{}
	for i := range t.Exchanges {
		if x := &t.Exchanges[i]; !isBuiltIn(x.Name) && !IsOwn(x.Name) {
			v.put(exchangeItem(x.Name), object{exchange: x, isDurable: x.Durable})
			isTransient[x.Name] = !x.Durable
		}
	}
	for i := range t.Queues {
		q := &t.Queues[i]
		if feed.IsName(q.Name) { // a feed represents its subscribers' private queues
			q.Type, q.Exclusive = "classic", true
		}
		q.Type = cmp.Or(q.Type, "classic")
		v.add(q, classify(q, isChosen))
	}
	for i := range t.Bindings {
		b := &t.Bindings[i]
		v.sources[b.Source] = true
		if !isMirrored(b.Source) {
			continue
		}
		switch class := v.classes[b.Destination]; {
		case b.DestinationType == "exchange":
			v.put(bindingItem(b), object{binding: b, isDurable: !isTransient[b.Source] && !isTransient[b.Destination]})
		case class == shared, v.hasStream(b.Destination) && isChosen(b.Destination):
			v.put(bindingItem(b), object{binding: b, isDurable: !isTransient[b.Source] && v.queues[b.Destination].Durable})
		case class == private:
			for _, copied := range proxyQueueBindings(*b) {
				v.forProxyQueues[bindingItem(&copied)] = &copied
			}
		case class == proxyQueue:
			v.ofProxyQueues[bindingItem(b)] = b
		case class == relay:
			v.ofRelays[bindingItem(b)] = b
		}
	}
	return v
}

func (v *view) add(q *importapi.Queue, c class) {
	v.queues[q.Name], v.classes[q.Name] = q, c
	if c == shared {
		v.put(queueItem(q.Name), object{queue: q, isDurable: q.Durable})
	}
}

func (v *view) put(i item, o object) {
	o.version = i
	if o.binding == nil {
		o.version = itemOf(string(i), o.shape())
	}
	v.objects[i] = o
}

func (v *view) hasStream(name string) bool {
	return v.queues[name] != nil && v.queues[name].Type == "stream"
}

func (v *view) has(i item) bool {
	_, has := v.objects[i]
	return has
}

func (v *view) hasExchange(name string) bool { return isBuiltIn(name) || v.has(exchangeItem(name)) }

// routesByKey reports whether a binding's key decides which of an exchange's messages it matches.
func (v *view) routesByKey(exchange string) bool {
	kind := strings.TrimPrefix(exchange, "amq.")
	if x := v.objects[exchangeItem(exchange)].exchange; x != nil {
		kind = x.Type
	}
	return kind == "topic" || kind == "direct"
}

// isMirrored reports whether an exchange's bindings are copied. Each broker writes its own events
// to the exchanges amq.rabbitmq.*.
func isMirrored(exchange string) bool {
	return exchange != "" && !IsOwn(exchange) && !strings.HasPrefix(exchange, "amq.rabbitmq.")
}

func isBuiltIn(exchange string) bool { return exchange == "" || strings.HasPrefix(exchange, "amq.") }

func classify(q *importapi.Queue, isChosen func(string) bool) class {
	switch _, isRelay := topicOfRelay(q.Name); {
	case isRelay:
		return relay
	case strings.HasPrefix(q.Name, proxyQueuePrefix):
		return proxyQueue
	case IsOwn(q.Name), isOfMQTT(q.Name), q.Type != "classic" && q.Type != "quorum":
		return unjoined
	case q.Exclusive, strings.HasPrefix(q.Name, "amq."):
		return private
	case !isChosen(q.Name):
		return unjoined
	}
	return shared
}

func hasSingleActiveConsumer(q *importapi.Queue) bool {
	var arguments struct {
		Is bool `json:"x-single-active-consumer"`
	}
	return bytes.Contains(q.Arguments, []byte("x-single")) && json.Unmarshal(q.Arguments, &arguments) == nil && arguments.Is
}
