package importapi

import "encoding/json"

// LockQueue is an exclusive queue on each side, which belongs to the copy of -both that works.
const LockQueue = "polylog.lock"

// RelayPrefix precedes a bound topic's name in the name of its queue at the source.
const RelayPrefix = "polylog.to.topic."

// Topology is the answer of the route topology. Its lists have the fields of RabbitMQ's.
type Topology struct {
	Queues    []Queue    `json:"queues"`
	Exchanges []Exchange `json:"exchanges"`
	Bindings  []Binding  `json:"bindings"` // without those of the default exchange
	// BoundTopics is nil if the node is too old for Messages.ForTopic.
	BoundTopics []BoundTopic `json:"bound_topics,omitzero"`
	// ShovelQueues are the names that the vhost's shovels use for their own queues. An older node
	// leaves it nil.
	ShovelQueues []string `json:"shovel_queues,omitzero"`
	// PolicyExpires says that a policy of the vhost lets queues expire.
	PolicyExpires bool `json:"policy_expires,omitempty"`
	// HasTables says that the node tells the Table of a binding, which version 0.6.0 does not.
	HasTables bool `json:"tables,omitempty"`
	// Stamp changes with the bindings. Only a request with bindings_since gets it, and nothing else
	// but the bindings, unless it has named this stamp.
	Stamp string `json:"stamp,omitempty"`
}

// BoundTopic is a topic with bindings that was declared neither as a queue nor as a stream.
type BoundTopic struct {
	Name string `json:"name"`
	// IsImporting means that an unfinished import has closed the topic to publishers.
	IsImporting bool `json:"importing,omitempty"`
}

// Queue is a queue. A topic that no queue can adopt has the type stream.
type Queue struct {
	Name       string          `json:"name"`
	Type       string          `json:"type"`
	Durable    bool            `json:"durable,omitempty"`
	AutoDelete bool            `json:"auto_delete,omitempty"`
	Exclusive  bool            `json:"exclusive,omitempty"`
	Arguments  json.RawMessage `json:"arguments,omitempty"` // RabbitMQ may write an empty table as []

	// Only the route topology has these.
	Consumers int64 `json:"takers,omitempty"` // with the members of groups that take from it
	Ready     int64 `json:"ready,omitempty"`
	HasTTL    bool  `json:"has_ttl,omitempty"`
	// DeadLetters says that an argument or a policy gives it a dead-letter exchange.
	DeadLetters bool `json:"dead_letters,omitempty"`
	// ExpiresMillis is how long it may be unused. UseStamp then changes with each use by a client.
	ExpiresMillis int64  `json:"expires_ms,omitempty"`
	UseStamp      string `json:"use_stamp,omitempty"`
	// DropsReturned says that its delivery limit is 0.
	DropsReturned bool `json:"drops_returned,omitempty"`
	// SpillsRefused says that its overflow is reject-publish-dlx.
	SpillsRefused bool `json:"spills_refused,omitempty"`
	// Captures says that it is a capture topic, which gets messages without a binding.
	Captures bool `json:"captures,omitempty"`
	// Retains says that it is a queue whose ack policy keeps acknowledged records.
	Retains bool `json:"retains,omitempty"`
	// IsCutOver says that a Kafka group reads topics instead of this queue.
	IsCutOver bool `json:"cut_over,omitempty"`
}

// Exchange is an exchange.
type Exchange struct {
	Name       string          `json:"name"`
	Type       string          `json:"type"`
	Durable    bool            `json:"durable"`
	AutoDelete bool            `json:"auto_delete"`
	Internal   bool            `json:"internal"`
	Arguments  json.RawMessage `json:"arguments,omitempty"`
}

// Binding leads from an exchange to a queue or an exchange.
type Binding struct {
	Source          string          `json:"source"`
	Destination     string          `json:"destination"`
	DestinationType string          `json:"destination_type"`
	Key             string          `json:"routing_key"`
	Arguments       json.RawMessage `json:"arguments,omitempty"`
	PropertiesKey   string          `json:"properties_key"` // names it in a path
	// Table has the arguments with their types, as AMQP encodes them. IsInexact says that a copy may
	// match other messages, and then Table may be empty. Only the route topology has these two.
	Table     []byte `json:"table,omitempty"`
	IsInexact bool   `json:"inexact,omitempty"`
}

// Agreed names the exchanges, queues and bindings that both sides have had, by checksums. It tells
// an object that one side has deleted from one that the other side has created.
//
// A request adds Items and takes Removed away. An answer has all items.
type Agreed struct {
	Source  string   `json:"source"` // the id of the other broker; empty before the first request
	Items   []string `json:"items,omitempty"`
	Removed []string `json:"removed,omitempty"`
}

// KeptItem begins the items that outlast a Report with Ended and Finished.
const KeptItem = "+"

// The bounds of Agreed.
const (
	ItemBytesMax  = 32
	ChangesMax    = 10_000  // in one request
	AgreedItemMax = 500_000 // in one vhost
)
