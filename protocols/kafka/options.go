package kafka

import (
	"context"
	"log/slog"
	"net"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logging"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/epoch"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/producer"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/quota"
	"github.com/polylog-broker/polylog/viewlayer/topic"
	"github.com/polylog-broker/polylog/viewlayer/transaction"
)

// Options configures a Server. Fields without a default or a meaning for nil are required.
type Options struct {
	Store  *logstore.Store
	Topics *topic.Catalog
	// Defaults applies to the settings that a topic does not set. The zero value means
	// topic.StandardDefaults.
	Defaults topic.Defaults

	Groups    *group.Coordinator
	Producers *producer.Producers
	Gate      publish.Gate   // applies the length limits of queues; nil if there are no queues
	Router    publish.Router // serves the topic setting route.exchange; nil if there are no exchanges

	// Queues hands out the records of share groups. If it is nil, share groups are refused.
	Queues *queue.View

	// Transactions coordinates transactional producers. If it is nil, they are refused.
	Transactions *transaction.Coordinator
	// Quotas throttles clients. Without it no quota can be set.
	Quotas *quota.Table
	// Epochs gives records their leader epochs. Without it all have epoch 0.
	Epochs *epoch.Epochs
	// CleanerBackoff is the pause between two rounds of retention and compaction. If it is set,
	// clients can change it, and the server's owner must read it from Server.CleanerBackoff.
	CleanerBackoff time.Duration

	// Logins authenticates clients, and holds their permissions. If it is nil, there are no logins,
	// and every client may do everything in its vhost.
	Logins access.Logins
	// Clients lists the connections for operators, and may refuse a connection. It may be nil.
	Clients *stream.Registry
	// Anonymous reports whether the client on conn may skip authentication. By default no client may,
	// if Logins is set. It is asked again whenever the rights of anonymous clients may have changed.
	Anonymous func(conn net.Conn) bool
	// Vhost returns the vhost of a client whose login names none. Default: "/".
	Vhost func(conn net.Conn) string

	ClusterID string // stays the same for the lifetime of the data
	NodeID    int32
	// Advertise returns this node's address for the client on conn.
	Advertise func(conn net.Conn) (host string, port int32)
	// Brokers returns at least one live node, in ascending id order, with the addresses for the client
	// on conn. If it is nil, there is only this node. Groups.Mine must use the same nodes
	// (group.CoordinatorOf).
	Brokers func(conn net.Conn) []Broker
	// Successors returns the ids of the brokers that take over this node's partitions and groups while
	// it is partitioned from them. Otherwise it returns none. It may be nil.
	Successors func() []int32
	// Unreachable returns the ids of the brokers that may be hung or partitioned. They keep their
	// groups, but clients are given other leaders for their partitions. It may be nil.
	Unreachable func() []int32
	// RecentBrokers is like Brokers, but includes the nodes that have recently stopped or failed. It
	// may be nil.
	RecentBrokers func(conn net.Conn) []Broker
	// Members returns the ids of all brokers, including those that are down. Default: the live ones.
	Members func() []int32
	// Replication returns the intended number of copies of the replicated log, the brokers that hold
	// one, and the brokers that are in sync. Default: each member has a copy that is in sync.
	Replication func() (copies int, holders, inSync []int32)
	// LeaderEpoch returns a number that grows whenever Brokers changes. Clients follow a redirect only
	// to a leader with a later epoch than they know. Default: the current one of Epochs.
	LeaderEpoch func() int32
	// Quorum returns the state of the cluster's replicated log. If it is nil, there is only this node.
	Quorum func(context.Context) (Quorum, error)
	// Dir is the data directory, as DescribeLogDirs names it. It may be empty.
	Dir string

	AutoCreate bool // create a missing topic that a client asks for, if the request allows that too
	Partitions int  // partitions of a topic whose creator gives no number; default 1
	// IsMigrating reports whether some of a vhost's clients may still use Kafka. It may be nil.
	IsMigrating func(vhost string) bool
	// MigratingTopics returns a test for the topic names that a migration covers. It may be nil.
	MigratingTopics func(vhost string) func(name string) bool

	Limits Limits
	Now    func() time.Time // default time.Now
	// Logger receives the log lines. It may be nil.
	Logger *slog.Logger
	log    logging.Printer // writes to Logger

	holdLimit  time.Duration // how long a request waits for a majority; default commitPatience
	readerIdle time.Duration // after this long without a fetch, a reader counts as new; default readerIdle
}

// Limits bounds the resources that one client can make the broker hold. A zero field means its
// default.
type Limits struct {
	RequestBytes      int           // maximum size of a Produce request; default 100 MiB
	SmallRequestBytes int           // maximum size of any other request; default 4 MiB
	ResponseBytes     int           // records in a Fetch response, unless a single batch is larger; default 55 MiB
	Inflight          int           // unanswered requests per connection; default 1000
	ConnectionBytes   int           // size of a connection's requests and responses in flight above which it is not read; default 128 MiB
	DecodingBytes     int           // worst-case memory of all requests that are being decoded; default 1 GiB
	IdleTimeout       time.Duration // time without a request, while none is in flight; default 10 min
	StallTimeout      time.Duration // time in the middle of a request, or with an unread response; default 1 min
	LoginTimeout      time.Duration // for a login or re-authentication with SASL; default 10 s
	FetchSessions     int           // limit for all connections together; default 1000
}

func orDefault[T int | time.Duration](v *T, d T) {
	if *v <= 0 {
		*v = d
	}
}

func (o *Options) setDefaults() {
	l := &o.Limits
	orDefault(&l.RequestBytes, 100<<20)
	orDefault(&l.SmallRequestBytes, 4<<20)
	orDefault(&l.ResponseBytes, 55<<20)
	orDefault(&l.Inflight, 1000)
	orDefault(&l.ConnectionBytes, 128<<20)
	orDefault(&l.DecodingBytes, 1<<30)
	orDefault(&l.IdleTimeout, 10*time.Minute)
	orDefault(&l.StallTimeout, time.Minute)
	orDefault(&l.LoginTimeout, 10*time.Second)
	orDefault(&l.FetchSessions, 1000)
	orDefault(&o.Partitions, 1)
	orDefault(&o.holdLimit, commitPatience)
	orDefault(&o.readerIdle, readerIdle)
	if o.Defaults == (topic.Defaults{}) {
		o.Defaults = topic.StandardDefaults
	}
	if o.LeaderEpoch == nil {
		o.LeaderEpoch = o.Epochs.Current
	}
	if o.Anonymous == nil {
		o.Anonymous = func(net.Conn) bool { return false }
	}
	if o.Vhost == nil {
		o.Vhost = func(net.Conn) string { return topic.DefaultNamespace }
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	o.log = logging.To(o.Logger)
}
