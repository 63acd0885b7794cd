package metrics

import (
	"bufio"
	"net/http"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
	"github.com/polylog-broker/polylog/viewlayer/vhostquota"
)

// Objects holds the data for /metrics/per-object. Each node reports its own counters. Only the
// leader reports the values from the log, so that a sum over the nodes is correct.
type Objects struct {
	Node, Cluster string
	Queues        []Queue
	Exchanges     []exchange.Count
	Groups        []Group
	Links         []Link
	Vhosts        []Vhost
}

// Queue is a queue or topic.
type Queue struct {
	Topic   *topic.Topic
	Depth   *queue.Depth // nil unless this node is the leader
	Bytes   int64        // size on disk; set together with Depth
	IsDelay bool         // the queue's messages wait for their TTL, and not for a consumer
}

// Group is a Kafka group.
type Group struct {
	Vhost, Name string
	Members     int
	Lag         map[string]int64 // by topic
}

// objectRow is a metric with a series for each object.
type objectRow struct {
	Description
	read func(o *Objects, out func(v int64, labels ...string))
}

var queueLabels = []string{"vhost", "queue"}

// perQueue returns a metric with a series for each queue for which read returns true.
func perQueue(kind Kind, name, help string, read func(Queue) (int64, bool)) objectRow {
	return objectRow{Description{name, help, kind, queueLabels}, func(o *Objects, out func(int64, ...string)) {
		for _, q := range o.Queues {
			if v, ok := read(q); ok {
				out(v, q.Topic.Namespace, q.Topic.Name)
			}
		}
	}}
}

func perDepth(kind Kind, name, help string, read func(*queue.Depth) int64) objectRow {
	return perQueue(kind, name, help, func(q Queue) (int64, bool) {
		if q.Depth == nil {
			return 0, false
		}
		return read(q.Depth), true
	})
}

func perEvent(name, help string, e topic.Event) objectRow {
	return perQueue(Counter, name, help, func(q Queue) (int64, bool) {
		n := q.Topic.Counts()[e]
		return n, n > 0
	})
}

func perExchange(name, help string, read func(exchange.Count) int64) objectRow {
	return objectRow{Description{name, help, Counter, []string{"vhost", "exchange"}}, func(o *Objects, out func(int64, ...string)) {
		for _, c := range o.Exchanges {
			out(read(c), c.Namespace, c.Name)
		}
	}}
}

func identityOf(endpoint string) objectRow {
	return objectRow{identity, func(o *Objects, out func(int64, ...string)) { out(1, o.Node, o.Cluster, endpoint) }}
}

var objectRows = []objectRow{
	identityOf("per-object"),
	perDepth(Gauge, "rabbitmq_queue_messages", "Messages that are not settled.", func(d *queue.Depth) int64 { return d.Messages() }),
	perDepth(Gauge, "rabbitmq_queue_messages_ready", "Ready messages.", func(d *queue.Depth) int64 { return d.Ready }),
	perDepth(Gauge, "rabbitmq_queue_messages_unacked", "Unacknowledged messages.", func(d *queue.Depth) int64 { return d.Unacknowledged }),
	perQueue(Gauge, "rabbitmq_queue_messages_bytes", "Bytes of a queue or topic on each node's disk, with properties and retained records.",
		func(q Queue) (int64, bool) { return q.Bytes, q.Depth != nil }),
	perDepth(Gauge, "rabbitmq_queue_consumers", "Consumers.", func(d *queue.Depth) int64 { return d.Consumers }),
	perDepth(Counter, "rabbitmq_queue_messages_published_total", "Records appended by all protocols, since the queue was created.",
		func(d *queue.Depth) int64 { return d.Appended }),
	perQueue(Gauge, "polylog_queue_backlog_messages", "As rabbitmq_queue_messages, but not for streams and Kafka's topics.", func(q Queue) (int64, bool) {
		if q.Depth == nil || !q.Topic.HasBacklog() {
			return 0, false
		}
		return q.Depth.Messages(), true
	}),
	perQueue(Gauge, "polylog_queue_is_delay", "1 for a delay queue that has messages.", func(q Queue) (int64, bool) { return 1, q.IsDelay }),
	perEvent("rabbitmq_queue_messages_delivered_ack_total", "Messages sent to consumers that acknowledge.", topic.Delivered),
	perEvent("rabbitmq_queue_messages_delivered_total", "Messages sent to consumers that do not acknowledge.", topic.DeliveredNoAck),
	perEvent("rabbitmq_queue_get_ack_total", "Messages got, to be acknowledged.", topic.Got),
	perEvent("rabbitmq_queue_get_total", "Messages got without acknowledgement.", topic.GotNoAck),
	perEvent("rabbitmq_queue_get_empty_total", "Gets that found the queue empty.", topic.GotNothing),
	perEvent("rabbitmq_queue_messages_acked_total", "Messages acknowledged.", topic.Acknowledged),
	perEvent("rabbitmq_queue_messages_redelivered_total", "Deliveries marked as redelivered.", topic.Redelivered),
	perEvent("polylog_queue_fetched_records_total", "Records sent to Kafka consumers.", topic.Fetched),
	endsOfQueues,
	returnsOfQueues,
	stateOfLinks, backlogOfLinks, movedByLinks, keptByLinks,
	perVhost("polylog_vhost_storage_bytes", "Bytes of a vhost's queues and topics on each node's disk.", func(v Vhost) int64 { return v.Bytes }),
	perVhost("polylog_vhost_groups", "Kafka groups, with or without members.", func(v Vhost) int64 { return v.Groups }),
	perVhost("polylog_vhost_empty_groups", "Kafka groups without members.", func(v Vhost) int64 { return v.EmptyGroups }),
	perQuota("polylog_vhost_quota_used", "Usage of a quota that is set.", func(u vhostquota.Use) int64 { return u.Used }),
	perQuota("polylog_vhost_quota_limit", "Limit of a quota that is set.", func(u vhostquota.Use) int64 { return u.Limit }),
	perExchange("rabbitmq_exchange_messages_published_total", "Messages published.", func(c exchange.Count) int64 { return c.In }),
	perExchange("polylog_exchange_routed_total", "Their copies in queues.", func(c exchange.Count) int64 { return c.Out }),
	{
		Description{"polylog_group_members", "Members of a Kafka group.", Gauge, []string{"vhost", "group"}},
		func(o *Objects, out func(int64, ...string)) {
			for _, g := range o.Groups {
				out(int64(g.Members), g.Vhost, g.Name)
			}
		},
	},
	{
		Description{"polylog_group_lag_records", "Records of a topic from the group's committed offsets on.", Gauge, []string{"vhost", "group", "topic"}},
		func(o *Objects, out func(int64, ...string)) {
			for _, g := range o.Groups {
				for name, lag := range g.Lag {
					out(lag, g.Vhost, g.Name, name)
				}
			}
		},
	},
}

// ObjectTable describes the metrics of /metrics/per-object.
func ObjectTable() []Description {
	ds := make([]Description, len(objectRows))
	for i, r := range objectRows {
		ds[i] = r.Description
	}
	return ds
}

var labelEscapes = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

// Write writes the metrics in Prometheus's text format. The Prometheus library would hold all
// series in memory first, which is hundreds of megabytes for 100,000 queues.
func (o *Objects) Write(w http.ResponseWriter) { o.write(w, objectRows) }

func (o *Objects) write(w http.ResponseWriter, rows []objectRow) {
	w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	b := bufio.NewWriterSize(w, 64<<10)
	for _, r := range rows {
		b.WriteString("# HELP " + r.Name + " " + r.Help + "\n# TYPE " + r.Name + " " + string(r.Kind) + "\n")
		r.read(o, func(v int64, labels ...string) {
			line, before := append(b.AvailableBuffer(), r.Name...), "{"
			for i, value := range labels {
				line = append(append(append(line, before...), r.Labels[i]...), `="`...)
				line, before = append(line, labelEscapes.Replace(strings.ToValidUTF8(value, "\uFFFD"))...), `",`
			}
			b.Write(append(strconv.AppendInt(append(line, `"} `...), v, 10), '\n'))
		})
	}
	b.Flush() // it fails only if the client is gone
}
