package importapi

import "encoding/json"

// LockQueue is an exclusive queue on each broker. The active instance of an importer with -both
// owns it.
const LockQueue = "polylog.lock"

// RelayPrefix is the prefix of the queue at the source that collects a bound topic's messages.
const RelayPrefix = "polylog.to.topic."

// Topology is the response of the route "topology". Its lists have the same fields as RabbitMQ's.
type Topology struct {
	Queues      []Queue      `json:"queues"`
	Exchanges   []Exchange   `json:"exchanges"`
	Bindings    []Binding    `json:"bindings"` // excluding the default exchange's
	BoundTopics []BoundTopic `json:"bound_topics,omitzero"`
	// ShovelQueues are the names that the vhost's shovels use for their own queues.
	ShovelQueues []string `json:"shovel_queues,omitzero"`
	// PolicyExpires says that a policy of the vhost lets queues expire.
	PolicyExpires bool `json:"policy_expires,omitempty"`
	// HasTables tells the importers of 0.10.0 and 1.0.0-rc.1 that each binding has its Table.
	HasTables bool `json:"tables,omitempty"`
	// Stamp changes whenever the bindings change. It is set only for a request with bindings_since.
	// That response has nothing but the stamp and the bindings, and omits the bindings if the request
	// named the current stamp.
	Stamp string `json:"stamp,omitempty"`
}

// BoundTopic is a topic with bindings that was declared neither as a queue nor as a stream.
type BoundTopic struct {
	Name string `json:"name"`
	// IsImporting means that an unfinished import has closed the topic to publishers.
	IsImporting bool `json:"importing,omitempty"`
}

// Queue describes a queue. A topic that cannot be adopted as a queue has the type stream.
type Queue struct {
	Name       string          `json:"name"`
	Type       string          `json:"type"`
	Durable    bool            `json:"durable,omitempty"`
	AutoDelete bool            `json:"auto_delete,omitempty"`
	Exclusive  bool            `json:"exclusive,omitempty"`
	Arguments  json.RawMessage `json:"arguments,omitempty"` // RabbitMQ may write an empty table as []

	// Only the route "topology" sets these fields.
	Consumers int64 `json:"takers,omitempty"` // including the members of groups that consume from the queue
	Ready     int64 `json:"ready,omitempty"`
	HasTTL    bool  `json:"has_ttl,omitempty"`
	// DeadLetters means that an argument or a policy gives the queue a dead-letter exchange.
	DeadLetters bool `json:"dead_letters,omitempty"`
	// ExpiresMillis is how long the queue may be unused. If it is set, UseStamp changes with each use
	// by a client.
	ExpiresMillis int64  `json:"expires_ms,omitempty"`
	UseStamp      string `json:"use_stamp,omitempty"`
	// DropsReturned means that the queue's delivery limit is 0.
	DropsReturned bool `json:"drops_returned,omitempty"`
	// SpillsRefused means that the queue's overflow mode is reject-publish-dlx.
	SpillsRefused bool `json:"spills_refused,omitempty"`
	// Captures means that this is a capture topic, which receives messages without a binding.
	Captures bool `json:"captures,omitempty"`
	// Retains means that the queue's ack policy keeps acknowledged records.
	Retains bool `json:"retains,omitempty"`
	// IsRead means that the queue has Kafka or MQTT readers besides its workers.
	IsRead bool `json:"read,omitempty"`
	// IsCutOver says that a Kafka group reads topics instead of this queue.
	IsCutOver bool `json:"cut_over,omitempty"`
}

type Exchange struct {
	Name       string          `json:"name"`
	Type       string          `json:"type"`
	Durable    bool            `json:"durable"`
	AutoDelete bool            `json:"auto_delete"`
	Internal   bool            `json:"internal"`
	Arguments  json.RawMessage `json:"arguments,omitempty"`
}

// Binding is a binding from an exchange to a queue or another exchange.
type Binding struct {
	Source          string          `json:"source"`
	Destination     string          `json:"destination"`
	DestinationType string          `json:"destination_type"`
	Key             string          `json:"routing_key"`
	Arguments       json.RawMessage `json:"arguments,omitempty"`
	PropertiesKey   string          `json:"properties_key"` // identifies the binding in a path
	// Table holds the arguments with their types, in AMQP's encoding. IsInexact means that a copy of
	// the binding may match different messages, and Table may then be empty. Only the route "topology"
	// sets these two fields.
	Table     []byte `json:"table,omitempty"`
	IsInexact bool   `json:"inexact,omitempty"`
}

// Agreed lists, as checksums, the exchanges, queues and bindings that both brokers have had. It
// distinguishes an object that one broker has deleted from an object that the other has created.
//
// A request adds Items and deletes Removed. A response has all items.
type Agreed struct {
	Source  string   `json:"source"` // the id of the other broker; empty before the first request
	Items   []string `json:"items,omitempty"`
	Removed []string `json:"removed,omitempty"`
}

// KeptItem is the prefix of the items that survive a Report with Ended and Finished.
const KeptItem = "+"

// These are the size limits of Agreed.
const (
	ItemBytesMax  = 32
	ChangesMax    = 10_000  // per request
	AgreedItemMax = 500_000 // per vhost
)
