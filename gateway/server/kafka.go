package server

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"strconv"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/gateway/migration/importstate"
	"github.com/polylog-broker/polylog/logstore/timing"
	"github.com/polylog-broker/polylog/protocols/kafka"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// kafkaOptions builds the Kafka server's options from the configuration.
func kafkaOptions(c *config.Config) kafka.Options {
	return kafka.Options{
		Defaults: topicDefaults(c), NodeID: int32(c.Kafka.NodeID), AutoCreate: c.Kafka.AutoCreate, Partitions: c.Kafka.Partitions,
		Limits: kafka.Limits{
			RequestBytes: int(c.Kafka.RequestMax), SmallRequestBytes: int(c.Kafka.OtherMax), ResponseBytes: int(c.Kafka.ResponseMax), Inflight: c.Kafka.InFlight,
			ConnectionBytes: int(c.Kafka.Memory), DecodingBytes: int(c.Kafka.Decoding), IdleTimeout: orElse(c.Kafka.IdleTimeout, never),
			StallTimeout: c.Kafka.StallTime, FetchSessions: c.Kafka.Sessions, LoginTimeout: c.Kafka.LoginTimeout,
		},
	}
}

func (g *Gateway) openKafka() (frontEnd, error) {
	if g.kafka == nil {
		g.kafka = g.newKafka()
	}
	return g.kafka, nil
}

func (g *Gateway) kafkaTraffic() *traffic {
	if g.kafka == nil {
		return nil
	}
	f := g.kafka.Stats()
	return &traffic{
		connections: f.Connections, in: f.ProducedRecords, out: g.views.topics.Totals().Counts[topic.Fetched], bytesIn: f.BytesIn, bytesOut: f.BytesOut,
		confirms: map[string]timing.Counts{"kafka": g.kafka.ConfirmTimes()},
	}
}

func (g *Gateway) newKafka() *kafka.Server {
	o := g.plan.kafka
	o.Store, o.Topics, o.Groups, o.Producers = g.store, g.views.topics, g.views.groups, g.views.producers
	o.Gate, o.Router, o.Transactions = g.views.queues, g.views.router, g.views.transactions
	o.Quotas, o.Epochs, o.CleanerBackoff = g.views.quotas, g.views.epochs, g.plan.retention
	o.Queues, o.IsMigrating = g.views.queues, g.isMigratingFromKafka
	o.MigratingTopics = func(vhost string) func(string) bool { return importstate.SelectedTopics(g.store, vhost) }
	o.ClusterID, o.Advertise, o.Now, o.Logger = g.views.cluster, g.advertiser(), g.now, partLogger(g.log, "kafka")
	o.Logins, o.Anonymous, o.Clients = g.views.logins, g.admitsAnonymousKafka, &g.clients
	o.Vhost = func(conn net.Conn) string { return g.plan.kafkaAuth.vhosts.Of(g.kafkaListenerOf(conn).kafka.Name) }
	o.Dir, _ = filepath.Abs(g.opts.Config.Data) // the path is only displayed
	if g.node != nil {
		o.NodeID, o.Brokers, o.Quorum = g.brokerID(), g.brokers, g.kafkaQuorum
		o.RecentBrokers = func(conn net.Conn) []kafka.Broker { return g.asBrokers(g.recentMembers(), conn) }
		o.Members = func() []int32 { return kafkaIDs(g.node.Members()) }
		o.Replication = func() (int, []int32, []int32) {
			copies, holders, inSync := g.node.Replication()
			return copies, kafkaIDs(holders), kafkaIDs(inSync)
		}
		o.Successors = func() []int32 { return kafkaIDs(g.node.Successors()) }
		o.Unreachable = func() []int32 { return kafkaIDs(g.node.Unreachable()) }
		o.LeaderEpoch = func() int32 { return g.views.epochs.Current() + int32(g.node.Generation()) }
	}
	return kafka.New(o)
}

func (g *Gateway) isMigratingFromKafka(vhost string) bool {
	return importstate.HasWayBack(g.store, vhost, importapi.KafkaSource)
}

// kafkaQuorum returns the cluster's status as Kafka's tools show it.
func (g *Gateway) kafkaQuorum(ctx context.Context) (kafka.Quorum, error) {
	status, now := g.node.Status(ctx), g.now().UnixMilli()
	if status.Unavailable != "" {
		return kafka.Quorum{Leader: -1}, errors.New(status.Unavailable)
	}
	q := kafka.Quorum{Leader: -1}
	for _, m := range status.Members {
		if m.Name == status.Leader {
			q.Leader = m.ID
		}
		q.End = max(q.End, int64(m.Last))
		q.Voters = append(q.Voters, kafka.Voter{ID: m.ID, End: int64(m.Last), HeardAt: now - m.SilentMillis})
	}
	return q, nil
}

// split splits an address into host and port. The address must be validated, or come from a socket.
func split(addr string) (host string, port int32) {
	host, text, err := net.SplitHostPort(addr)
	if err != nil {
		return addr, 0
	}
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return host, 0
	}
	return host, int32(n)
}
