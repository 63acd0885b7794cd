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

// Options are what a Server works with. Fields without a default or a meaning for nil must be set.
type Options struct {
	Store  *logstore.Store
	Topics *topic.Catalog
	// Defaults are what holds for a topic whose configuration does not say; zero stands for
	// topic.StandardDefaults.
	Defaults topic.Defaults

	Groups    *group.Coordinator
	Producers *producer.Producers
	Gate      publish.Gate   // applies the length limits of queues; nil if there are no queues
	Router    publish.Router // serves the topic setting route.exchange; nil if there are no exchanges

	// Queues hands out the records of share groups. Without it they are refused.
	Queues *queue.View

	// Transactions coordinates transactional producers. Without it they are refused.
	Transactions *transaction.Coordinator
	// Quotas throttles clients. Without it no quota can be set.
	Quotas *quota.Table
	// Epochs gives records their leader epochs. Without it all have epoch 0.
	Epochs *epoch.Epochs
	// CleanerBackoff is the pause between two rounds of retention and compaction. If it is set,
	// clients can change it, and the owner asks Server.CleanerBackoff.
	CleanerBackoff time.Duration

	// Logins checks who a client is, and holds the rights. Without it there are no logins, and every
	// client may do everything in its vhost.
	Logins access.Logins
	// Clients shows the connections to operators, and may refuse one. It may be nil.
	Clients *stream.Registry
	// Anonymous reports whether the client behind conn may do without a login. Default: none may,
	// if Logins is set. When its answers change, call Server.ReviewAnonymous.
	Anonymous func(conn net.Conn) bool
	// Vhost returns the vhost of a client whose login names none. Default: "/".
	Vhost func(conn net.Conn) string

	ClusterID string // the same for the life of the data
	NodeID    int32
	// Advertise returns the address that the client behind conn reaches this node by.
	Advertise func(conn net.Conn) (host string, port int32)
	// Brokers returns the live nodes, by ascending id, at least one, as the client behind conn reaches
	// them. nil: there is only this node. Groups.Mine must go by the same nodes (group.CoordinatorOf).
	Brokers func(conn net.Conn) []Broker
	// Successors returns the ids of the brokers that take this node's partitions and groups while it
	// is cut off from them, and else none. nil: there are never any.
	Successors func() []int32
	// Unreachable returns the ids of brokers that may hang or be cut off. They keep their groups, but
	// clients are told of other leaders for their partitions. nil: there are never any.
	Unreachable func() []int32
	// RecentBrokers is Brokers with the nodes that have stopped or failed lately. It may be nil.
	RecentBrokers func(conn net.Conn) []Broker
	// Members returns the ids of all brokers, including those that are down. Default: the live ones.
	Members func() []int32
	// Replication returns the intended number of copies of the replicated log, the brokers that hold
	// one, and the brokers that are in sync. Default: each member has a copy that is in sync.
	Replication func() (copies int, holders, inSync []int32)
	// LeaderEpoch returns a number that grows whenever Brokers changes. Clients follow a redirect only
	// to a leader with a later epoch than they know. Default: the current one of Epochs.
	LeaderEpoch func() int32
	// Quorum returns the state of the cluster's replicated log. nil: there is only this node.
	Quorum func(context.Context) (Quorum, error)
	// Dir is the data directory, as DescribeLogDirs names it. It may be empty.
	Dir string

	AutoCreate bool // a topic that a client asks for and that does not exist is made, if the request allows it too
	Partitions int  // of a topic whose creator names no number; default 1

	ProtectQueues bool // DeleteTopics refuses queues and streams
	// ReplayWindow is how long until-read topics keep read records. A search for an older time is
	// reported, because the consumer gets no error.
	ReplayWindow time.Duration

	Limits Limits
	Now    func() time.Time // default time.Now
	// Logger receives the log lines. Without it Logf does, for all levels. Both may be nil.
	Logger *slog.Logger
	Logf   func(format string, args ...any)
	log    logging.Printer // writes to Logger or Logf

	holdLimit  time.Duration // how long a request waits for a majority; default commitPatience
	readerIdle time.Duration // after this long without a fetch, a reader counts as new; default readerIdle
}

// Limits bound what one client can make the broker hold. Zero stands for the default.
type Limits struct {
	RequestBytes      int           // size of a Produce request; default 100 MiB
	SmallRequestBytes int           // size of any other; default 4 MiB
	ResponseBytes     int           // records in a Fetch response, unless a single batch is larger; default 55 MiB
	Inflight          int           // requests of a connection that wait for their answer; default 1000
	ConnectionBytes   int           // of requests and answers that a connection has in flight, beyond which it is not read from; default 128 MiB
	DecodingBytes     int           // memory of all requests that are being decoded, at the worst that they can claim; default 1 GiB
	IdleTimeout       time.Duration // without a request and with none in flight; default 10 min
	StallTimeout      time.Duration // in the middle of a request, or with an answer that is not read; default 1 min
	LoginTimeout      time.Duration // for a login or re-authentication with SASL; default 10 s
	FetchSessions     int           // of all connections together; default 1000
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
	o.log = logging.To(o.Logger, o.Logf)
	o.Logf = o.log.Infof
}
