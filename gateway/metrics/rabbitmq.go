package metrics

import (
	"github.com/polylog-broker/polylog/protocols/amqp"
	"github.com/polylog-broker/polylog/protocols/amqp10"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Node holds the node metrics that RabbitMQ's overview dashboard shows, apart from those of the
// front-ends.
type Node struct {
	Name, Cluster         string
	DialectVersion        string // the release of RabbitMQ whose management API is served
	UptimeSeconds         int64
	MemoryUsed, MemoryMax int64
	FilesUsed, FilesMax   int64
	Clients               stream.Churn
	Topics                topic.Totals
	Inflow                amqp.Inflow
	Errors, Warnings      int64 // the node's problems by severity
	// Depths is set only on the leader, because dashboards sum over the nodes.
	Depths *Depths
}

// Depths are the sums of all queues and topics of the cluster.
type Depths struct{ Queues, Ready, Unacknowledged, Backlog, Bytes int64 }

func ofDepths(name, help string, read func(*Depths) int64) row {
	return row{Description{name, help + " Only the leader reports it.", Gauge, nil}, func(s *Snapshot, out func(float64, ...string)) {
		if s.Node.Depths != nil {
			out(float64(read(s.Node.Depths)))
		}
	}}
}

// byProtocol returns a row with RabbitMQ's "protocol" label. others is nil for a metric that only
// AMQP has.
func byProtocol(kind Kind, name, help string, ofAMQP func(*Snapshot) int64, others func(*Snapshot, func(float64, ...string))) row {
	return row{Description{"rabbitmq_global_" + name, help, kind, []string{"protocol"}}, func(s *Snapshot, out func(float64, ...string)) {
		if s.AMQP != nil {
			out(float64(ofAMQP(s)), "amqp091")
		}
		if others != nil {
			others(s, out)
		}
	}}
}

func messages(name, help string, ofAMQP func(*Snapshot) int64, others func(*Snapshot, func(float64, ...string))) row {
	return byProtocol(Counter, "messages_"+name+"_total", help, ofAMQP, others)
}

// splitOff moves the AMQP 1.0 part of a byProtocol row to its own label value.
func splitOff(r row, part func(*amqp10.Stats) int64) row {
	whole := r.read
	r.read = func(s *Snapshot, out func(float64, ...string)) {
		whole(s, func(value float64, labels ...string) {
			if labels[0] == "amqp091" {
				v1 := float64(part(&s.AMQP10))
				out(v1, "amqp10")
				value = max(value-v1, 0)
			}
			out(value, labels...)
		})
	}
	return r
}

func event(e topic.Event) func(*Snapshot) int64 {
	return func(s *Snapshot) int64 { return s.Node.Topics.Counts[e] }
}

func receivedByOthers(s *Snapshot, out func(float64, ...string)) {
	if s.Kafka != nil {
		out(float64(s.Kafka.ProducedRecords), "kafka")
	}
	if s.MQTT != nil {
		out(float64(s.MQTT.Published), "mqtt")
	}
}

func deliveredByOthers(s *Snapshot, out func(float64, ...string)) {
	if s.Kafka != nil {
		out(float64(s.Node.Topics.Counts[topic.Fetched]), "kafka")
	}
	if s.MQTT != nil {
		out(float64(s.MQTT.Delivered), "mqtt")
	}
}

var identity = Description{
	"rabbitmq_identity_info", "Always 1; RabbitMQ's dashboards take the names of node and cluster from it.", Gauge,
	[]string{"rabbitmq_node", "rabbitmq_cluster", "rabbitmq_endpoint"},
}

func messageSizes(s *Snapshot) []distribution {
	if s.AMQP == nil {
		return nil
	}
	count, upTo := uint64(0), map[float64]uint64{}
	for _, b := range s.Node.Inflow.Sizes {
		count += uint64(b.Messages)
		upTo[float64(b.UpTo)] = count
	}
	return []distribution{{count, float64(s.Node.Inflow.BodyBytes), upTo, []string{"amqp091"}}}
}

var (
	unroutableDropped = withSTOMP(splitOff(messages("unroutable_dropped", "Unroutable messages dropped.", func(s *Snapshot) int64 { return s.AMQP.Unroutable - s.AMQP.Returned }, nil),
		func(f *amqp10.Stats) int64 { return f.Unroutable - f.Returned }), stompUnroutable)
	unroutableReturned = splitOff(messages("unroutable_returned", "Unroutable messages returned.", func(s *Snapshot) int64 { return s.AMQP.Returned }, nil),
		func(f *amqp10.Stats) int64 { return f.Returned })
)

var nodeRows = []row{
	{
		Description{"polylog_problems", "Problems of this node; /api/overview has them in words.", Gauge, []string{"severity"}},
		func(s *Snapshot, out func(float64, ...string)) {
			out(float64(s.Node.Errors), "error")
			out(float64(s.Node.Warnings), "warning")
		},
	},
	problemsByKind,
	ofDepths("polylog_backlog_messages", "Messages in queues that are not settled, without streams and Kafka's topics.",
		func(d *Depths) int64 { return d.Backlog }),

	{identity, func(s *Snapshot, out func(float64, ...string)) { out(1, s.Node.Name, s.Node.Cluster, "aggregated") }},
	{
		Description{"rabbitmq_build_info", "Always 1; the labels have the versions.", Gauge, []string{"rabbitmq_version", "erlang_version", "product_name", "product_version"}},
		func(s *Snapshot, out func(float64, ...string)) {
			out(1, s.Node.DialectVersion, "0", "Polylog", s.Version)
		},
	},
	gauge("rabbitmq_erlang_uptime_seconds", "Time since the node started.", func(s *Snapshot) int64 { return s.Node.UptimeSeconds }),
	gauge("rabbitmq_process_resident_memory_bytes", "Memory that the Go runtime holds.", func(s *Snapshot) int64 { return s.Node.MemoryUsed }),
	gauge("rabbitmq_resident_memory_limit_bytes", "The memory limit of the Go runtime.", func(s *Snapshot) int64 { return s.Node.MemoryMax }),
	gauge("rabbitmq_process_open_fds", "Open files and sockets.", func(s *Snapshot) int64 { return s.Node.FilesUsed }),
	gauge("rabbitmq_process_max_fds", "The limit on open files.", func(s *Snapshot) int64 { return s.Node.FilesMax }),
	gauge("rabbitmq_disk_space_available_bytes", "As polylog_disk_free_bytes.", func(s *Snapshot) int64 { return s.Store.FreeSpace.Free }),
	gauge("rabbitmq_disk_space_available_limit_bytes", "As polylog_disk_free_min_bytes.", func(s *Snapshot) int64 { return s.Store.FreeSpace.Min }),
	gauge("rabbitmq_alarms_free_disk_space_watermark", "As polylog_disk_alarm.", func(s *Snapshot) int64 { return one(s.Store.FreeSpace.Alarm) }),
	gauge("rabbitmq_alarms_memory_used_watermark", "1 while requests or deliveries wait for memory.",
		func(s *Snapshot) int64 { return one(s.Memory.Waiting > 0) }),

	gauge("rabbitmq_connections", "Clients of all protocols that are logged in.",
		func(s *Snapshot) int64 { return s.Node.Clients.ConnectionsOpened - s.Node.Clients.ConnectionsClosed }),
	counter("rabbitmq_connections_opened_total", "Clients that have logged in.", func(s *Snapshot) int64 { return s.Node.Clients.ConnectionsOpened }),
	counter("rabbitmq_connections_closed_total", "Clients that have left.", func(s *Snapshot) int64 { return s.Node.Clients.ConnectionsClosed }),
	gauge("rabbitmq_channels", "Open channels.",
		func(s *Snapshot) int64 { return s.Node.Clients.ChannelsOpened - s.Node.Clients.ChannelsClosed }),
	counter("rabbitmq_channels_opened_total", "Channels opened.", func(s *Snapshot) int64 { return s.Node.Clients.ChannelsOpened }),
	counter("rabbitmq_channels_closed_total", "Channels closed.", func(s *Snapshot) int64 { return s.Node.Clients.ChannelsClosed }),
	gauge("rabbitmq_consumers", "As polylog_queue_consumers.", func(s *Snapshot) int64 { return s.Queues.Consumers }),

	ofDepths("rabbitmq_queues", "Queues and topics.", func(d *Depths) int64 { return d.Queues }),
	ofDepths("rabbitmq_queue_messages_ready", "Ready messages, with the records of streams and topics.", func(d *Depths) int64 { return d.Ready }),
	ofDepths("rabbitmq_queue_messages_bytes", "Bytes of all queues and topics on each node's disk.", func(d *Depths) int64 { return d.Bytes }),
	ofDepths("rabbitmq_queue_messages_unacked", "Unacknowledged messages.", func(d *Depths) int64 { return d.Unacknowledged }),
	counter("rabbitmq_queues_declared_total", "Declarations of queues that were not passive.", func(s *Snapshot) int64 { return s.Node.Topics.Declared }),
	counter("rabbitmq_queues_created_total", "Queues and topics created.", func(s *Snapshot) int64 { return s.Node.Topics.Created }),
	counter("rabbitmq_queues_deleted_total", "Queues and topics deleted.", func(s *Snapshot) int64 { return s.Node.Topics.Deleted }),

	splitOff(byProtocol(Gauge, "publishers", "Open channels that have published.", func(s *Snapshot) int64 { return s.Node.Inflow.Publishers }, nil),
		func(f *amqp10.Stats) int64 { return f.Publishers }),
	withSTOMP(splitOff(byProtocol(Gauge, "consumers", "Consumers.", func(s *Snapshot) int64 { return s.AMQP.Consumers }, nil),
		func(f *amqp10.Stats) int64 { return f.Consumers }), stompSubscriptions),
	withSTOMP(splitOff(messages("received", "Messages taken from publishers of all protocols.", func(s *Snapshot) int64 { return s.AMQP.Published }, receivedByOthers),
		func(f *amqp10.Stats) int64 { return f.Published }), stompPublished),
	messages("received_confirm", "Messages published on channels with confirms.", func(s *Snapshot) int64 { return s.Node.Inflow.WithConfirm }, nil),
	withSTOMP(splitOff(messages("confirmed", "Messages confirmed or refused to publishers.", func(s *Snapshot) int64 { return s.AMQP.Confirmed + s.AMQP.Refused }, nil),
		func(f *amqp10.Stats) int64 { return f.Confirmed + f.Refused }), stompConfirmed),
	messages("routed", "Copies of published messages in queues.", func(s *Snapshot) int64 { return s.Node.Inflow.Routed }, nil),
	unroutableDropped, unroutableReturned,
	messages("delivered", "Messages sent to clients of all protocols.", func(s *Snapshot) int64 { return s.Node.Topics.Out() }, deliveredByOthers),
	messages("delivered_consume_manual_ack", "Messages sent to consumers that acknowledge.", event(topic.Delivered), nil),
	messages("delivered_consume_auto_ack", "Messages sent to consumers that do not, and to those of Kafka and MQTT.", event(topic.DeliveredNoAck), deliveredByOthers),
	messages("delivered_get_manual_ack", "Messages got, to be acknowledged.", event(topic.Got), nil),
	messages("delivered_get_auto_ack", "Messages got without acknowledgement.", event(topic.GotNoAck), nil),
	messages("get_empty", "Gets that found their queue empty.", event(topic.GotNothing), nil),
	messages("redelivered", "Deliveries marked as redelivered.", event(topic.Redelivered), nil),
	withSTOMP(splitOff(messages("acknowledged", "Messages acknowledged by consumers.", func(s *Snapshot) int64 { return s.AMQP.Acknowledged }, nil),
		func(f *amqp10.Stats) int64 { return f.Acknowledged }), stompAcknowledged),
}
