package plan

import (
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/policy"
)

// Topology is the planner's input for one vhost. The maps are keyed by name.
type Topology struct {
	Vhost     string
	Exchanges map[string]*Exchange
	Queues    map[string]*Queue
	Topics    map[string]*Topic
	Bindings  []exchange.Binding // a binding whose source or destination is missing is ignored
	FromFile  bool               // consumers and run-time bindings are unknown
	Partial   bool               // the user may not see everything
	Notes     []string

	Users     *Users          // nil if they are unknown
	Reserved  map[string]bool // the queues that links will declare
	Migrating bool

	Publishers []Publisher // only the publishers that the user may see
	Incomplete []string    // exchanges with more routing keys than are remembered
}

func NewTopology(vhost string) *Topology {
	return &Topology{
		Vhost: vhost, Exchanges: map[string]*Exchange{}, Queues: map[string]*Queue{}, Topics: map[string]*Topic{}, Reserved: map[string]bool{},
	}
}

// Exchange is an exchange other than the default one.
type Exchange struct {
	exchange.Declaration
	Policies policy.Applied
	TopicPer string // the mode of the exchange's pairing, or ""

	Partitions int  // partitions of the pairing's new topics; 0 means one
	Linked     bool // a link reads from it or publishes to it
	Restricted bool // a topic permission limits its keys
}

// Route holds the settings route.exchange and route.key.
type Route struct{ Exchange, Key string }

// Topic is a Kafka topic that is not a queue.
type Topic struct {
	Route      Route
	Partitions int
	PairedWith string
	Unpairable bool // a pairing skips the topic's name
	NoCutover  bool // move -topics refuses it
}

type Queue struct {
	Kind                  policy.Kind
	Arguments             message.Table
	Policies              policy.Applied
	AutoDelete, Exclusive bool
	Validates             bool // the queue validates messages against a schema
	Delays                bool // the broker treats it as a delay queue, perhaps because of its messages' TTL
	Addressed             bool // AMQP clients or links publish to it through the default exchange
	Linked                bool // a link consumes from it, or federates it

	Route                 Route
	Consumers, Partitions int
	Users                 []string // the users of the queue's current consumers
	Group                 string   // the group to which the queue is moved or cut over
	Cutover               []string // the topics that the group reads instead of the queue

	ShareGroup  string   // the share group that is named after the queue, if it exists
	IsShared    bool     // that group consumes the queue
	NameIsTaken bool     // a consumer group with its own offsets has the queue's name
	Overridden  []string // the settings of that name's group that the queue overrides
}

func KindOf(arguments message.Table) policy.Kind {
	v, _ := arguments.Get("x-queue-type")
	switch kind, _ := text(v); kind {
	case "quorum":
		return policy.Quorum
	case "stream":
		return policy.Stream
	}
	return policy.Classic
}

func text(v message.Value) (string, bool) {
	raw, is := v.Text()
	return string(raw), is
}

func inForce(ranked []policy.Choice) message.Value {
	if len(ranked) == 0 {
		return message.Value{}
	}
	return ranked[0].Value
}

func (x *Exchange) alternate() (name string, has bool) {
	const key = "alternate-exchange"
	argument, _ := x.Arguments.Get(key)
	return text(inForce(x.Policies.Rank(key, policy.Exchange, argument)))
}

func (x *Exchange) usesKeys() bool { return x.Type == exchange.Direct || x.Type == exchange.Topic }

// setting returns the value that the argument or a policy gives to a policy key.
func (q *Queue) setting(key string) message.Value {
	argument, _ := q.Arguments.Get("x-" + key)
	return inForce(q.Policies.Rank(key, q.Kind, argument))
}

// has reports whether one of the settings is present, and not turned off.
func (q *Queue) has(keys ...string) bool {
	return slices.ContainsFunc(keys, func(key string) bool {
		v := q.setting(key)
		if on, isFlag := v.Bool(); isFlag {
			return on
		}
		n, _ := v.Int()
		return !v.IsZero() && n >= 0
	})
}

func (q *Queue) deadLetterExchange() (string, bool) { return text(q.setting("dead-letter-exchange")) }
func (q *Queue) deadLetterKey() (string, bool)      { return text(q.setting("dead-letter-routing-key")) }
func (q *Queue) needsOrder() bool                   { return q.has("single-active-consumer") }
func (q *Queue) expires() bool                      { return q.has("expires") }
func (q *Queue) isTemporary() bool                  { return q.AutoDelete || q.Exclusive }
