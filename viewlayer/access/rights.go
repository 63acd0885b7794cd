package access

import (
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/feed"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Right is a set of things that a principal may do with a resource.
type Right uint16

// The rights. An operation that needs several asks for their union.
const (
	Create   Right = 1 << iota
	Delete         // the resource, or a topic's records
	Alter          // add partitions; pause or move a queue
	Describe       // see that it exists, and its offsets
	Publish        // to an exchange
	Bind           // make it the destination of a binding
	Read           // messages without removing them; use a group; bind from an exchange
	Take           // remove messages from a queue
	Put            // append directly to a topic or queue; use a transactional id

	AlterConfigs    // change its settings
	DescribeConfigs // see its settings
	ClusterAction   // no operation needs it, because no client can act as a broker
	IdempotentWrite // no operation needs it, as in Kafka since 3.0

	// Consume is the set of rights that a queue's consumer needs to read and remove messages.
	Consume = Read | Take

	allRights = IdempotentWrite<<1 - 1
)

var rightNames = []string{
	"create", "delete", "alter", "describe", "publish", "bind", "read", "take", "put",
	"alter configs", "describe configs", "cluster action", "idempotent write",
}

func (r Right) String() string {
	var names []string
	for i, name := range rightNames {
		if r&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, " and ")
}

// Kind is the kind of a resource. Its text is stored in ACLs.
type Kind string

// The kinds. A queue is a topic.
const (
	KindTopic           Kind = "topic"
	KindExchange        Kind = "exchange"
	KindGroup           Kind = "group"
	KindTransactionalID Kind = "transactional id"
	KindCluster         Kind = "cluster"
)

const (
	// DefaultExchange is the default exchange's name in permissions.
	DefaultExchange = "amq.default"
	// MQTTExchange is the exchange whose permissions and key rules govern MQTT.
	MQTTExchange = "amq.topic"
	// ClusterName is the name of the one cluster resource, as in Kafka.
	ClusterName = "kafka-cluster"
)

// Resource is something inside a principal's vhost. It is comparable.
type Resource struct {
	Kind Kind
	Name string // of a topic: its own name, not the escaped one that Kafka clients use

	id           topic.ID     // of an existing topic that is no queue, and so may have origins
	divertedFrom *topic.Topic // see topic.Topic.DivertedFrom

	queue, mqtt, internal, undelivered, feed, captures, isDiverted bool
}

// Topic returns the resource of a topic or queue that exists.
func Topic(t *topic.Topic) Resource {
	declaredByAMQP := t.IsQueue() || t.MovedTo != "" || t.Arguments != nil || t.IsDeletedQueue()
	r := Resource{
		Kind: KindTopic, Name: t.Name, queue: declaredByAMQP, mqtt: t.IsMQTT(),
		internal: t.Internal, undelivered: t.Undelivered, feed: feed.IsName(t.Name), captures: t.Captures(),
	}
	r.divertedFrom, r.isDiverted = t.DivertedFrom()
	if !t.IsDeclared() {
		r.id = t.ID
	}
	return r
}

// FindQueue returns the resource of a name that an AMQP client gives, whether or not it exists.
func FindQueue(topics *topic.Catalog, vhost, name string) Resource {
	if t, err := topics.Find(vhost, name); err == nil {
		return Topic(t)
	}
	return QueueNamed(name)
}

// TopicNamed returns the resource of a topic that does not exist, or is about to be created.
func TopicNamed(name string) Resource {
	return Topic(&topic.Topic{Name: name, AckPolicy: topic.Retain})
}

// QueueNamed returns the resource of a queue that does not exist, or is about to be declared.
func QueueNamed(name string) Resource {
	return Topic(&topic.Topic{Name: name, AckPolicy: topic.Delete})
}

// Exchange returns the resource of an exchange.
func Exchange(name string) Resource {
	if name == "" {
		name = DefaultExchange
	}
	return Resource{Kind: KindExchange, Name: name}
}

// Group returns the resource of a consumer group.
func Group(name string) Resource { return Resource{Kind: KindGroup, Name: name} }

// TransactionalID returns the resource of a Kafka producer's transactional id.
func TransactionalID(name string) Resource { return Resource{Kind: KindTransactionalID, Name: name} }

// Cluster returns the resource that represents the broker as a whole.
func Cluster() Resource { return Resource{Kind: KindCluster, Name: ClusterName} }

func (r Resource) kindName() string {
	if r.queue {
		return "queue"
	}
	return string(r.Kind)
}

func (r Resource) String() string { return r.kindName() + " " + quote(r.Name) }

// quote makes a client's text safe for the log, and bounds its length.
func quote(text string) string { return strconv.Quote(text[:min(len(text), nameMax)]) }

// Tags give rights beyond a vhost. Users may have other tags too, which mean nothing here.
const (
	TagManagement    = "management"
	TagPolicymaker   = "policymaker"
	TagMonitoring    = "monitoring"
	TagAdministrator = "administrator"
	TagImpersonator  = "impersonator"
)

// includes reports whether a user's tag implies the wanted tag.
func includes(has, wanted string) bool {
	switch has {
	case TagAdministrator:
		return wanted == has || wanted == TagMonitoring || wanted == TagPolicymaker || wanted == TagManagement
	case TagMonitoring, TagPolicymaker:
		return wanted == has || wanted == TagManagement
	}
	return wanted == has
}
