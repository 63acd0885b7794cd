package exchange

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Type says how an exchange chooses among its bindings.
type Type string

// The types, under the names that clients use.
const (
	Direct             Type = "direct"
	Fanout             Type = "fanout"
	Topic              Type = "topic"
	Headers            Type = "headers"
	ConsistentHash     Type = "x-consistent-hash"
	Random             Type = "x-random"
	LocalRandom        Type = "x-local-random" // routes as Random, because every node has every queue
	Delayed            Type = "x-delayed-message"
	FederationUpstream Type = "x-federation-upstream"
)

var types = []Type{Direct, Fanout, Topic, Headers, ConsistentHash, Random, LocalRandom, Delayed, FederationUpstream}

const (
	argAlternate    = "alternate-exchange"
	argHashHeader   = "hash-header"
	argHashProperty = "hash-property"

	// reservedPrefix is the prefix of the names that AMQP reserves for the broker (AMQP 0-9-1,
	// 1.6.2.1).
	reservedPrefix = "amq."
	// nameMax bounds names and routing keys: they are short strings in AMQP.
	nameMax = 255
	// argumentsMax bounds the arguments of an exchange or binding, which every node holds in memory.
	argumentsMax = 64 << 10
	// entryBytes is the approximate memory size of a store key, or of a node in the routing table.
	entryBytes = 256
)

// Declaration describes an exchange.
type Declaration struct {
	Namespace, Name string
	Type            Type
	Durable         bool
	AutoDelete      bool // the exchange is deleted with the last binding of which it is the source
	Internal        bool // clients cannot publish to the exchange
	Arguments       message.Table
}

// exchange is a validated declaration. It is immutable once it is in a table.
type exchange struct {
	Declaration
	id  string // differs from that of every other exchange or topic; empty until it is stored
	raw []byte // its value in the store

	applied string // its policies, as package policy encodes them

	matches      Type         // see Declaration.matching
	standIn      *topic.Topic // the placeholder topic of a delayed exchange in a table; see delayed.go
	alternate    []byte       // nil: none; empty: the default exchange
	hashHeader   string
	hashProperty string
	link         *federationLink // nil unless it matches as FederationUpstream
}

// predeclared are the exchanges that every namespace has. Each is stored when it is first bound.
var predeclared = map[string]*exchange{
	"amq.direct":         predeclare(Declaration{Type: Direct}),
	"amq.fanout":         predeclare(Declaration{Type: Fanout}),
	"amq.topic":          predeclare(Declaration{Type: Topic}),
	"amq.headers":        predeclare(Declaration{Type: Headers}),
	"amq.match":          predeclare(Declaration{Type: Headers}),
	"amq.rabbitmq.trace": predeclare(Declaration{Type: Topic, Internal: true}),
}

// predeclare returns an exchange as it will be once it is stored. Permission rules for routing keys
// use its matches field.
func predeclare(d Declaration) *exchange {
	d.Durable = true
	return &exchange{Declaration: d, matches: d.matching()}
}

func newExchange(d Declaration) (*exchange, error) {
	if !slices.Contains(types, d.Type) {
		return nil, &TypeError{d.Type}
	}
	if err := checkLength("arguments", len(d.Arguments.Bytes()), argumentsMax); err != nil {
		return nil, err
	}
	for _, name := range d.effective() {
		if v, ok := d.Arguments.Get(name); ok && v.Type() != message.TypeText {
			return nil, &ArgumentError{"arg '" + name + "'", fmt.Sprintf("its type is '%c', expected a string", v.Type())}
		}
	}
	if err := d.checkDelayedType(); err != nil {
		return nil, err
	}
	x := &exchange{Declaration: d, matches: d.matching(), alternate: textOf(d.Arguments, argAlternate)}
	if x.matches == FederationUpstream {
		x.link = parseFederationLink(d.Arguments)
	}
	if x.matches == ConsistentHash {
		return x, x.parseHashArguments()
	}
	return x, nil
}

// effective names the arguments that have an effect on the exchange. All of them are strings.
func (d *Declaration) effective() []string {
	names := []string{argAlternate}
	if d.Type == Delayed {
		names = append(names, argDelayedType)
	}
	if d.matching() == ConsistentHash {
		names = append(names, argHashHeader, argHashProperty)
	}
	return names
}

func checkLength(what string, length, most int) error {
	if length > most {
		return &ArgumentError{what, fmt.Sprintf("%d bytes, at most %d are allowed", length, most)}
	}
	return nil
}

// checkEquivalent returns an *InequivalentError if a second declaration differs. As in RabbitMQ,
// arguments without an effect do not count.
func (x *exchange) checkEquivalent(d *Declaration) error {
	has, wanted := x.properties(), d.properties()
	for i := range has {
		if has[i] != wanted[i] {
			return &InequivalentError{d.Namespace, d.Name, has[i].name, has[i].value, wanted[i].value}
		}
	}
	return nil
}

type property struct{ name, value string }

// properties lists what two declarations must agree on. The type is first, as it decides the rest.
func (d *Declaration) properties() []property {
	quoted := func(s string) string { return "'" + s + "'" }
	list := []property{
		{"type", quoted(string(d.Type))},
		{"durable", quoted(strconv.FormatBool(d.Durable))},
		{"auto_delete", quoted(strconv.FormatBool(d.AutoDelete))},
		{"internal", quoted(strconv.FormatBool(d.Internal))},
	}
	for _, name := range d.effective() {
		value := "none"
		if text := textOf(d.Arguments, name); text != nil {
			value = quoted(string(text))
		}
		list = append(list, property{name, value})
	}
	return list
}

func (x *exchange) key() string { return exchangeKey(x.Namespace, x.Name) }

func (x *exchange) exists() logstore.Condition { return logstore.KeyIs(x.key(), x.raw) }

func idText(id topic.ID) string { return string(id[:]) }
