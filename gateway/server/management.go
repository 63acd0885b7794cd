package server

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/polylog-broker/polylog/gateway/management/confluent"
	"github.com/polylog-broker/polylog/gateway/management/polylog"
	"github.com/polylog-broker/polylog/gateway/management/rabbitmq"
	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/protocols/stream"
)

// openManagement creates the management API. A node without an HTTP listener needs it too, because
// it may be the leader, and other nodes request its statistics.
func (g *Gateway) openManagement(ctx context.Context) {
	v := g.views
	broker := api.NewBroker(api.Options{
		Logins: v.logins, Topics: v.topics, Router: v.router, Queues: v.queues, Groups: v.groups, Sessions: v.sessions,
		Schemas: v.schemas, Quotas: v.quotas, Transactions: v.transactions,
		Version: g.opts.Version, MessageMax: int(g.opts.Config.AMQP.MessageMax),
		Defaults:         topicDefaults(g.opts.Config),
		IsKafkaOpen:      func() bool { return g.kafka != nil && g.isKafkaOpen(false) },
		ClosesWithLogins: g.closesWithLogins, KafkaVhosts: g.kafkaVhosts(),
		NodesNaming: g.nodesNaming, Started: g.now().UnixMilli(),
		Now: time.Now, Logger: partLogger(g.log, "http"),
		TimeoutAction: g.opts.Config.Queue.TimeoutAction,
	})
	g.stats = &stats.Stats{Broker: broker, Cluster: g.managedCluster(), Tier: g.operateTier(ctx)}
	g.stats.Links = g.newLinkRunner(broker)
	broker.Table.OnVhostDeleted(g.forgetVhost)
	g.api = broker.Handler(slices.Concat(rabbitmq.Routes(g.stats), polylog.Routes(g.stats)))
	g.registry.api = &confluent.API{Broker: broker}
	v.queues.AttachDefaultType(func(namespace string) string {
		vhost, _ := v.logins.Table().Vhost(namespace)
		return vhost.DefaultQueueType
	})
	g.clients.Admit = func(c *stream.Client, isChannel bool, here stream.Counts) error {
		return g.stats.Admit(ctx, c, isChannel, here)
	}
	if g.node == nil {
		return
	}
	v.logins.Table().AwaitOtherNodes(g.stats.OtherNodes())
	v.topics.AttachSpread(g.stats.Spread)
	v.schemas.AttachSpread(g.stats.Spread)
	stop, err := g.node.Answer(g.stats.Answer)
	if err != nil {
		g.log.Warn("cannot serve management requests from other nodes, so they will show this node as not running", zap.Error(err))
		return
	}
	context.AfterFunc(ctx, stop)
}

func (g *Gateway) serveAPI(w http.ResponseWriter, r *http.Request) {
	if !g.opened.Load() {
		text := "the broker is starting"
		if err := g.fault(); err != nil {
			text += ": " + err.Error()
		}
		if p := g.opts.peer; p != nil && p.Waiting() != "" { // the web UI shows this text on its login page
			text += ": " + p.Waiting()
		}
		api.WriteError(w, httpcall.Refuse(http.StatusServiceUnavailable, "%s", text))
		return
	}
	if g.refusesChange(r) {
		api.WriteError(w, httpcall.Refuse(http.StatusServiceUnavailable, sealedText))
		return
	}
	if strings.HasPrefix(r.URL.Path, confluent.ManagementPrefix) {
		g.registry.api.ServeManagement(w, r)
		return
	}
	g.api.ServeHTTP(w, r)
}

func (g *Gateway) managedCluster() stats.Cluster {
	self := g.opts.Config.Node
	c := stats.Cluster{Name: self, Node: self, ID: g.views.cluster, Self: g.describeSelf, Clients: &g.clients, Problems: g.problems}
	c.Ready, c.HungDisk, c.IsFull, c.DiskFiles = g.ready, g.hungDisk, g.isFull, g.diskFiles
	c.CertificateDays = func() map[string]float64 { return g.tlsMetrics().ExpiryDays }
	if g.node == nil {
		return c
	}
	c.Name, c.Ask = g.opts.Config.Cluster.Name, g.node.Ask
	c.Others = func() map[string]bool {
		others := map[string]bool{}
		for _, m := range g.node.Members() {
			others[m.Name] = m.Live
		}
		delete(others, self)
		return others
	}
	c.Tolerates = func(ctx context.Context) stats.Tolerance {
		st := g.node.Status(ctx)
		return stats.Tolerance{Failures: st.Tolerates.Failures, Reasons: st.Tolerates.Reasons, Holders: st.Order.Holders,
			FewReplicas: g.opts.Config.Cluster.Replicas < 3 && len(g.opts.Config.Cluster.NATS) == 0}
	}
	return c
}

// isFull reports whether the node, or one of its AMQP listeners, has reached its connection limit.
func (g *Gateway) isFull() bool {
	for _, l := range g.listeners {
		if l.plan.protocol == "amqp" && l.own.used.Load() >= l.own.max {
			return true
		}
	}
	return g.all.used.Load() >= g.all.max
}

func (g *Gateway) describeSelf(withFiles bool) stats.Node {
	samples := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(samples)
	memory := g.store.Memory().Stats()
	n := stats.Node{
		UptimeMillis: time.Since(g.began).Milliseconds(), PID: os.Getpid(), Processors: runtime.GOMAXPROCS(0), Goroutines: runtime.NumGoroutine(),
		MemoryUsed: int64(samples[0].Value.Uint64() - samples[1].Value.Uint64()), MemoryMax: debug.SetMemoryLimit(-1), MemoryAlarm: memory.Waiting > 0,
		Draining: !g.accepting.Load(), Disk: g.store.FreeSpace(), DiskUsed: g.store.Stats().SegmentBytes, Leads: g.leads(),
	}
	shown := shownNames()
	for name, address := range g.Addresses() {
		host, port := split(address)
		n.Listeners = append(n.Listeners, stats.Listener{Protocol: cmp.Or(shown[name], name), Host: host, Port: int(port)})
	}
	slices.SortFunc(n.Listeners, func(a, b stats.Listener) int { return cmp.Compare(a.Protocol, b.Protocol) })
	g.addCounters(&n)
	g.describeTier(&n)
	var files unix.Rlimit
	if withFiles && unix.Getrlimit(unix.RLIMIT_NOFILE, &files) == nil {
		n.FilesUsed, n.FilesMax = countOpenFiles(), int64(files.Cur)
	}
	return n
}

func (g *Gateway) addCounters(n *stats.Node) {
	churn, topics := g.clients.Churn(), g.views.topics.Totals()
	n.Connections, n.Counters = map[string]int64{}, map[string]int64{
		"connection_created": churn.ConnectionsOpened, "connection_closed": churn.ConnectionsClosed,
		"channel_created": churn.ChannelsOpened, "channel_closed": churn.ChannelsClosed,
		"queue_declared": topics.Declared, "queue_created": topics.Created, "queue_deleted": topics.Deleted,
		"deliver_get": topics.Out(),
	}
	for event, name := range stats.EventNames {
		n.Counters[name] = topics.Counts[event]
	}
	sums := map[string]int64{}
	for protocol, t := range g.traffics {
		n.Connections[protocol], n.Counters[protocol+"_in"], n.Counters[protocol+"_out"] = t.connections, t.in, t.out
		n.Counters[protocol+"_bytes_in"], n.Counters[protocol+"_bytes_out"] = t.bytesIn, t.bytesOut
		for name, count := range t.counters {
			sums[name] += count
		}
	}
	maps.Copy(n.Counters, sums)
}

// countOpenFiles returns the number of open files, or 0 if the system does not report it.
func countOpenFiles() int64 {
	for _, dir := range []string{"/proc/self/fd", "/dev/fd"} {
		if entries, err := os.ReadDir(dir); err == nil {
			return int64(len(entries))
		}
	}
	return 0
}
