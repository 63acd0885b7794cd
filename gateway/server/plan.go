package server

import (
	"cmp"
	"net/netip"
	"time"

	"github.com/polylog-broker/polylog/cluster"
	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/protocols/amqp"
	"github.com/polylog-broker/polylog/protocols/kafka"
	"github.com/polylog-broker/polylog/protocols/mqtt"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/producer"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/session"
	"github.com/polylog-broker/polylog/viewlayer/topic"
	"github.com/polylog-broker/polylog/viewlayer/transaction"
)

// plan holds the options for each part of the broker, derived from the configuration. The open log,
// clocks and connections are filled in later.
type plan struct {
	store     logstore.Options
	topics    topic.Defaults
	retention time.Duration // interval between retention sweeps
	automatic bool          // queue.ack_policy is not delete
	discovery time.Duration // group.discovery_time
	replay    time.Duration // group.replay_window, unless deleted data must be erased sooner
	tier      config.Tier
	restore   config.Restore
	queues    queue.Options
	listeners []listenerPlan
	http      httpPlan
	https     httpPlan // uses the pprof setting of http
	tls       tlsPlan
	proxies   []netip.Prefix
	oauth     config.OAuth
	logins    config.Logins
	most      int64 // connection limit of all listeners together
	memory    int64 // 0 means derived from the machine's memory
	stall     time.Duration
	groups    group.Options
	producers producer.Options
	txns      transaction.Options
	amqp      amqp.Options
	amqp10    bool
	kafka     kafka.Options
	kafkaAuth kafkaAuthPlan
	mqtt      mqtt.Options
	sessions  session.Options
	stomp     stompPlan
	origins   []string // origins of the web pages that may use WebSocket
	guess     guessPlan
	drain     time.Duration
	cluster   cluster.Options // unused on a single node
}

// listenerPlan describes one listening socket of a front-end.
type listenerPlan struct {
	protocol, addr, source string
	most                   int64  // connection limit
	label                  string // distinguishes this socket in logs and metrics, unless it is the protocol's first
	kafka                  config.KafkaListener
	tls                    bool
}

// kind returns the protocol's name, with tlsSuffix for a TLS listener.
func (l listenerPlan) kind() string {
	if l.tls {
		return l.protocol + tlsSuffix
	}
	return l.protocol
}

// isOptional reports whether the broker starts without this socket if it cannot be bound. Another
// node or broker may be using MQTT's port, which must not stop a broker not configured for MQTT.
func (l listenerPlan) isOptional() bool { return l.protocol == "mqtt" && l.source == "the default" }

type httpPlan struct {
	addr, source string
	pprof        bool
}

func newPlan(c *config.Config) *plan {
	p := &plan{
		store: logstore.Options{
			Dir: c.Data, Sync: c.Sync.Policy, SyncInterval: c.Sync.Interval, DeliverEarly: earlyDeliveries[c.Sync.DeliverEarly],
			SegmentBytes: c.Storage.SegmentBytes, CheckpointBytes: c.Storage.CheckpointBytes,
			CleanRate: orElse(c.Storage.CleanRate, -1), OpenFiles: c.Storage.OpenFiles,
			PinnedRevision: cmp.Or(c.Storage.PinnedRevision, revision.Latest),
			FreeMin:        orElse(c.Storage.FreeMin, -1), ScrubRate: c.Storage.ScrubRate, EraseAfter: orElse(c.Storage.EraseAfter, -1),
			RemoteCache: c.Tier.Cache,
		},
		topics:    topicDefaults(c),
		retention: c.Retain.Interval,
		automatic: c.Queue.AckPolicy != topic.Delete.String(),
		discovery: c.Group.DiscoveryTime,
		replay:    min(c.Group.ReplayWindow, cmp.Or(c.Storage.EraseAfter, c.Group.ReplayWindow)),
		tier:      c.Tier,
		queues:    queueOptions(c),
		groups:    groupOptions(c),
		txns:      transaction.Options{TimeoutMax: c.Kafka.TransactionMax, IDExpiry: c.Kafka.TransactionalIDs},
		producers: producer.Options{Expiry: c.Kafka.Producers, OffsetsKept: c.Kafka.Batches},
		http:      httpPlan{c.HTTP.Listen, c.Source("http.listen"), c.HTTP.Pprof},
		https:     httpPlan{addr: c.HTTP.ListenTLS, source: c.Source("http.listen_tls")},
		oauth:     c.OAuth, logins: c.Logins,
		proxies:   c.Proxy.Networks(),
		tls:       tlsPlan{c.TLS, c.Cluster.TLS},
		most:      int64(c.Limits.Connections),
		memory:    c.Limits.Memory,
		stall:     c.Limits.StallTimeout,
		amqp:      amqpOptions(c),
		amqp10:    c.AMQP.V1,
		kafka:     kafkaOptions(c),
		kafkaAuth: kafkaAuthPlan{c.Kafka.Anonymous, c.KafkaVhosts},
		mqtt:      mqttOptions(c),
		sessions:  sessionOptions(c),
		stomp:     planSTOMP(c),
		origins:   c.WebSocket.Origins,
		guess:     planGuess(c),
		restore:   c.Restore,
		drain:     c.Shutdown.Timeout,
		cluster:   clusterOptions(c),
	}
	for _, row := range protocolTable() {
		p.listeners = append(p.listeners, row.listeners(row, c)...)
	}
	return p
}

// orElse returns v, or the second argument if v is 0.
func orElse[T int64 | time.Duration](v, zero T) T {
	if v == 0 {
		return zero
	}
	return v
}

// never is an effectively infinite timeout, for options that cannot disable their timeout.
const never = 100 * 365 * 24 * time.Hour

func topicDefaults(c *config.Config) topic.Defaults {
	return topic.Defaults{
		Retention: orElse(c.Retain.Time, -1), RetentionBytes: orElse(c.Retain.Bytes, -1), MaxMessageBytes: c.Kafka.MessageMax, DeleteRetention: c.Retain.Tombstones,
		RemoteStorage: c.Tier.Default && c.Tier.URL != "", LocalTime: c.Tier.LocalTime, ExpireLastTombstone: c.Storage.EraseAfter > 0,
	}
}

func queueOptions(c *config.Config) queue.Options {
	o := queue.Options{Node: c.Node, Requeue: queue.Original, AlwaysShowCounters: c.Queue.CounterHeaders == "always"}
	o.AckPolicy, _ = topic.ParseAckPolicy(c.Queue.AckPolicy) // auto gives Delete
	o.Undelivered = queue.Keeping{Time: c.Undelivered.Time, Bytes: c.Undelivered.Bytes}
	if c.Queue.Requeue == "tail" {
		o.Requeue = queue.Tail
	}
	return o
}

func groupOptions(c *config.Config) group.Options {
	return group.Options{
		InitialDelay: orElse(c.Group.InitialDelay, -1), SessionMin: c.Group.SessionTimeoutMin, SessionMax: c.Group.SessionTimeoutMax, GroupsMax: c.Group.GroupsMax, MembersMax: c.Group.MembersMax,
		MetadataMax: int(c.Group.MetadataMax), OffsetsRetention: orElse(c.Group.Offsets, -1),
		HeartbeatInterval: c.Group.HeartbeatInterval, SessionTimeout: c.Group.SessionTimeout,
	}
}

var earlyDeliveries = map[string]logstore.EarlyDelivery{"none": logstore.EarlyNone, "transient": logstore.EarlyTransient, "all": logstore.EarlyAll}
