package history

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// everyFlow is the name of an exchange that all flows are bound to, and of a topic that is routed
// to it. Writers can use it as a flow.
const everyFlow = "all"

// subscriptionPrefix begins the name of a queue that is a shared durable subscription of JMS. The
// readers of AMQP 1.0 subscribe to it, and all other clients use it as any queue.
const subscriptionPrefix = "jms.global."

// flow is a queue or a topic with the account of its readers.
type flow struct {
	name    string
	isQueue bool
	with    []string // features
	members []*flow  // of everyFlow

	queue   *reader // nil for a topic
	readers []*reader
	purges  []*purging
	moves   []*period // in which a group may have had the queue
	pauses  []*period
	takers  []*visit // the connections that have competed for its messages
	breaks  []moment // of the connections of no-ack consumers
	closed  closure

	operator sync.Mutex  // held while a command is under way
	hasMoved atomic.Bool // a move has been tried
	hasGrown atomic.Bool // it may have got another partition

	rushes atomic.Int32  // under way
	hurry  chan struct{} // ends the pause of a client when a rush begins
}

// feature is a way to declare a flow.
type feature struct {
	aspect   string   // which it shares with other features; "" if it has its own
	topics   bool     // a topic can have it too
	excludes []string // these hold in both directions
	writer   string   // the feature does nothing without a writer of this kind
	// declare adds arguments to a queue, or settings to a topic.
	declare func(f *flow, args amqp.Table)
}

// The reasons for exclusions are limits that the manual states.
var features = map[string]feature{
	"quorum":        {declare: arguments("x-queue-type", "quorum")},
	"priority":      {aspect: "lanes", excludes: []string{"partitions"}, declare: declarePriorities},
	"partitions":    {aspect: "lanes", topics: true, declare: arguments("x-partitions", 3)},
	"tail":          {aspect: "requeue", declare: arguments("x-requeue", "tail")},
	"retry":         {aspect: "requeue", declare: arguments("x-delayed-retry-type", "all", "x-delayed-retry-min", retryDelay.Milliseconds(), "x-delayed-retry-max", 3000)},
	"single":        {declare: arguments("x-single-active-consumer", true)},
	"retain":        {declare: arguments("x-ack-policy", "retain")},
	"dead":          {aspect: "letters", declare: deadLetters()},
	"dead-missing":  {aspect: "letters", excludes: []string{"dead-unbound"}, declare: deadLetters()}, // see kept_test.go
	"dead-unbound":  {aspect: "letters", declare: deadLetters()},
	"dead-full":     {aspect: "letters", declare: deadLetters()},
	"at-least-once": {aspect: "letters", declare: deadLetters("x-dead-letter-strategy", "at-least-once")},
	"ttl":           {aspect: "limits", declare: deadLetters("x-message-ttl", queueTTL.Milliseconds())},
	"deliveries":    {aspect: "limits", declare: deadLetters("x-delivery-limit", 1)},
	"drop-head":     {aspect: "limits", declare: deadLetters("x-max-length", 10)},
	"reject":        {aspect: "limits", excludes: []string{"drop-head"}, declare: arguments("x-max-length", 30, "x-overflow", "reject-publish")},
	"policy":        {aspect: "limits", excludes: []string{"reject"}, declare: deadLetters()}, // see the fault of this name
	"dedup":         {aspect: "ids", writer: "amqp-ids", declare: arguments("x-message-deduplication", true)},
	// The queue forgets an id as soon as its message has left.
	"brief-dedup": {
		aspect:   "ids",
		excludes: append([]string{"dedup", "dead", "at-least-once", "ttl", "deliveries", "drop-head", "policy"}, obstacles...),
		writer:   "amqp-ids",
		declare:  arguments("x-message-deduplication", true, "x-cache-ttl", 1),
	},
	"selector": {writer: "mqtt-bound", declare: declareSelector},
	"schema":   {topics: true, declare: setting("schema.validation", "payload")},
	"direct": { // see direct_test.go
		aspect: "bucket", topics: true, writer: "kafka", declare: setting("remote.write", "direct"),
		excludes: []string{"dedup", "brief-dedup", "drop-head", "reject"},
	},
	"tier": {aspect: "bucket", topics: true, declare: func(f *flow, args amqp.Table) {
		setting("remote.storage.enable", true)(f, args)
		setting("local.retention.ms", 0)(f, args)
	}},
}

func arguments(pairs ...any) func(*flow, amqp.Table) {
	return func(_ *flow, args amqp.Table) {
		for pair := range slices.Chunk(pairs, 2) {
			args[pair[0].(string)] = pair[1]
		}
	}
}

// deadLetters is arguments for a feature that ends messages. They go to a second queue, whose
// worker handles them for the first.
func deadLetters(pairs ...any) func(*flow, amqp.Table) {
	return func(f *flow, args amqp.Table) {
		arguments(pairs...)(f, args)
		arguments("x-dead-letter-exchange", f.letterExchange(), "x-dead-letter-routing-key", f.deadQueue())(f, args)
	}
}

// setting is a topic's setting, which a queue takes as an argument.
func setting(key string, value any) func(*flow, amqp.Table) {
	return func(f *flow, args amqp.Table) {
		if f.isQueue {
			args["x-"+strings.ReplaceAll(key, ".", "-")] = value
		} else {
			args[key] = value
		}
	}
}

func declarePriorities(f *flow, args amqp.Table) {
	if !f.has("quorum") { // a quorum queue always has them
		args["x-max-priority"] = 3
	}
}

// selector is on the queue's binding to amq.topic, so only the writer "mqtt-bound" meets it.
const selector = "amount > 100"

func declareSelector(f *flow, args amqp.Table) {
	if f.isSubscription() {
		args["x-subscription-selector"] = selector
	}
}

// bindingArguments are those of the binding with boundKey.
func (f *flow) bindingArguments() amqp.Table {
	if f.has("selector") {
		return amqp.Table{"x-selector": selector}
	}
	return nil
}

func newFlow(name string, isQueue bool) *flow {
	f := &flow{name: name, isQueue: isQueue, hurry: make(chan struct{})}
	if isQueue {
		f.queue = f.reader("the queue", true)
	}
	return f
}

// turnOn reports whether the flow can have a feature beside those that it has.
func (f *flow) turnOn(name string) bool {
	clashes := slices.ContainsFunc(f.with, func(other string) bool {
		return slices.Contains(features[name].excludes, other) || slices.Contains(features[other].excludes, name)
	})
	if clashes || !f.isQueue && !features[name].topics {
		return false
	}
	f.with = append(f.with, name)
	return true
}

// has reports whether the flow has any of these features.
func (f *flow) has(names ...string) bool {
	return slices.ContainsFunc(f.with, func(name string) bool { return slices.Contains(names, name) })
}

// reaches reports whether a message to the flow meets any of these features.
func (f *flow) reaches(names ...string) bool {
	return slices.ContainsFunc(f.targets(), func(f *flow) bool { return f.has(names...) })
}

func (f *flow) targets() []*flow {
	if f.name == everyFlow {
		return f.members
	}
	return []*flow{f}
}

func (f *flow) kind() string {
	if f.isQueue {
		return "queue"
	}
	return "topic"
}

func (f *flow) isSubscription() bool {
	return f.isQueue && strings.HasPrefix(f.name, subscriptionPrefix)
}

// boundKey is the key with which a queue is bound to amq.topic. MQTT's dots are slashes there.
func (f *flow) boundKey() string { return boundLevel + "." + f.ownKey() }

// ownKey matches the MQTT topics below a queue's name. A queue that is bound to amq.topic gets
// only those that a binding matches.
func (f *flow) ownKey() string { return strings.ReplaceAll(f.name, ".", "/") + ".#" }

func (f *flow) deadQueue() string { return f.name + "-dead" }

// reader returns the reader of a name, which is made if it is new. If it is not owed messages from
// the start, its client says when it is.
func (f *flow) reader(name string, fromStart bool) *reader {
	if at := slices.IndexFunc(f.readers, func(r *reader) bool { return r.name == name }); at >= 0 {
		return f.readers[at]
	}
	r := &reader{name: name, flow: f, receipts: map[*message]*receipt{}}
	if fromStart {
		r.since = time.Now()
	}
	f.readers = append(f.readers, r)
	return r
}

// declaration returns the arguments of the queue, or the settings of the topic.
func (f *flow) declaration() amqp.Table {
	args := amqp.Table{}
	if f.has("quorum") {
		args["x-delivery-limit"] = -1
	}
	if f.isSubscription() { // as an import of definitions declares it, since a link gives no features
		arguments("x-subscription-shared", true, "x-subscription-exchange", "amq.topic", "x-subscription-key", f.boundKey())(f, args)
	}
	if f.isQueue && len(f.readers) > 1 {
		args["x-ack-policy"] = "until-read"
	}
	for _, name := range f.with {
		features[name].declare(f, args)
	}
	return args
}

func (f *flow) hasDeadLetters() bool { return f.declaration()["x-dead-letter-exchange"] != nil }
