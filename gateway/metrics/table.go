package metrics

import (
	"slices"

	"github.com/polylog-broker/polylog/cluster"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/timing"
	"github.com/polylog-broker/polylog/protocols/amqp"
	"github.com/polylog-broker/polylog/protocols/amqp10"
	"github.com/polylog-broker/polylog/protocols/kafka"
	"github.com/polylog-broker/polylog/protocols/mqtt"
	"github.com/polylog-broker/polylog/protocols/stomp"
	"github.com/polylog-broker/polylog/viewlayer/delay"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/schema"
	"github.com/polylog-broker/polylog/viewlayer/topic"
	"github.com/polylog-broker/polylog/viewlayer/transaction"
)

// Kind is a metric's Prometheus type.
type Kind string

const (
	Counter   Kind = "counter" // starts at 0 with the process, and only increases
	Gauge     Kind = "gauge"   // a current value
	Histogram Kind = "histogram"
)

// Snapshot holds all statistics at one time. It has none for a disabled front-end.
type Snapshot struct {
	Version     string
	UnixSeconds int64 // the broker's time
	Ready       bool
	Failed      bool // the log accepts no more writes
	Listeners   []Listener
	Store       logstore.Stats
	Memory      budget.Stats
	Queues      queue.Stats
	Deaths      []queue.DeathCount
	Ends        []topic.EndCount
	Misses      []topic.MissCount
	Violations  []schema.Tally
	Groups      group.Stats
	Delays      delay.Stats
	Links       Links
	AMQP        *amqp.Stats // covers both AMQP versions
	AMQP10      amqp10.Stats
	Kafka       *kafka.Stats
	MQTT        *mqtt.Stats
	STOMP       *stomp.Stats
	Cluster     *cluster.Stats
	TLS         TLS
	Tier        *Tier

	Transactions transaction.Metrics
	QuotaPauses  int64
	Node         Node
	Problems     map[string]int64 // this node's problems, by kind

	Times    logstore.Times
	Confirms map[string]timing.Counts // by protocol

	Peers             map[string]bool // whether each other node responds
	AtConnectionLimit bool
}

// Listener holds the statistics of a listening socket.
type Listener struct {
	Protocol                        string
	Open, Accepted, Refused, Failed int64
}

// Description is a metric's entry in the documentation.
type Description struct {
	Name, Help string
	Kind       Kind
	Labels     []string
}

// row is one metric: its description, and the function that reads it.
type row struct {
	Description
	read func(s *Snapshot, out func(v float64, labels ...string))
}

// Table describes all metrics, in the order in which they are documented.
func Table() []Description {
	var ds []Description
	for _, r := range rows {
		ds = append(ds, r.Description)
	}
	for _, h := range histograms {
		ds = append(ds, h.Description)
	}
	return ds
}

func flag(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// counter and gauge return rows without labels.
func counter(name, help string, read func(s *Snapshot) int64) row {
	return plain(Counter, name, help, read)
}

func gauge(name, help string, read func(s *Snapshot) int64) row {
	return plain(Gauge, name, help, read)
}

func plain(kind Kind, name, help string, read func(s *Snapshot) int64) row {
	return row{Description{name, help, kind, nil}, func(s *Snapshot, out func(float64, ...string)) { out(float64(read(s))) }}
}

func perListener(kind Kind, name, help string, read func(l *Listener) int64) row {
	return row{Description{name, help, kind, []string{"protocol"}}, func(s *Snapshot, out func(float64, ...string)) {
		for i := range s.Listeners {
			out(float64(read(&s.Listeners[i])), s.Listeners[i].Protocol)
		}
	}}
}

// ofAMQP10 returns a row about AMQP 1.0 only. It is present while AMQP is enabled.
func ofAMQP10(kind Kind, name, help string, read func(f *amqp10.Stats) int64) row {
	return row{Description{name, help, kind, nil}, func(s *Snapshot, out func(float64, ...string)) {
		if s.AMQP != nil {
			out(float64(read(&s.AMQP10)))
		}
	}}
}

// ofAMQP returns a row that is present while AMQP is enabled.
func ofAMQP(kind Kind, name, help string, read func(f *amqp.Stats) int64) row {
	return row{Description{name, help, kind, nil}, func(s *Snapshot, out func(float64, ...string)) {
		if s.AMQP != nil {
			out(float64(read(s.AMQP)))
		}
	}}
}

// ofKafka returns a row that is present while Kafka is enabled.
func ofKafka(kind Kind, name, help string, read func(f *kafka.Stats) int64) row {
	return row{Description{name, help, kind, nil}, func(s *Snapshot, out func(float64, ...string)) {
		if s.Kafka != nil {
			out(float64(read(s.Kafka)))
		}
	}}
}

// ofCluster returns a row that is present on a cluster node.
func ofCluster(kind Kind, name, help string, read func(f *cluster.Stats) int64) row {
	return row{Description{name, help, kind, nil}, func(s *Snapshot, out func(float64, ...string)) {
		if s.Cluster != nil {
			out(float64(read(s.Cluster)))
		}
	}}
}

func one(b bool) int64 {
	if b {
		return 1
	}
	return 0
}

// rows is the table, without the histograms.
var rows = append([]row{
	{Description{"polylog_info", "Always 1; the label has the version.", Gauge, []string{"version"}},
		func(s *Snapshot, out func(float64, ...string)) { out(1, s.Version) }},
	gauge("polylog_time_seconds", "The broker's Unix time, which TTLs, delays and retention follow.", func(s *Snapshot) int64 { return s.UnixSeconds }),
	{Description{"polylog_ready", "1 while clients are served, as /readyz says.", Gauge, nil},
		func(s *Snapshot, out func(float64, ...string)) { out(flag(s.Ready)) }},
	{Description{"polylog_log_failed", "1 when a disk failure has stopped the log; the process then ends.", Gauge, nil},
		func(s *Snapshot, out func(float64, ...string)) { out(flag(s.Failed)) }},
	{Description{"polylog_log_disk_full", "1 while new messages are refused for lack of disk space, on this node or another.", Gauge, nil},
		func(s *Snapshot, out func(float64, ...string)) { out(flag(s.Store.DiskFull)) }},

	perListener(Gauge, "polylog_connections", "Open connections.", func(l *Listener) int64 { return l.Open }),
	perListener(Counter, "polylog_connections_accepted_total", "Connections accepted.", func(l *Listener) int64 { return l.Accepted }),
	perListener(Counter, "polylog_connections_refused_total", "Connections refused at their limit.", func(l *Listener) int64 { return l.Refused }),
	perListener(Counter, "polylog_accept_errors_total", "Failures to accept a connection, mostly for lack of file descriptors.", func(l *Listener) int64 { return l.Failed }),

	busyRow,
	counter("polylog_log_entries_total", "Transactions that took effect.", func(s *Snapshot) int64 { return s.Store.Entries }),
	counter("polylog_log_batches_total", "Record batches appended.", func(s *Snapshot) int64 { return s.Store.Batches }),
	counter("polylog_log_written_bytes_total", "Bytes of entries written to the log.", func(s *Snapshot) int64 { return s.Store.LogBytes }),
	counter("polylog_log_writes_total", "Write calls, one for each group of entries.", func(s *Snapshot) int64 { return s.Store.Writes }),
	counter("polylog_log_syncs_total", "fdatasync calls. polylog_log_entries_total divided by it is how many entries share one.", func(s *Snapshot) int64 { return s.Store.Syncs }),
	counter("polylog_log_checkpoints_total", "Checkpoints written.", func(s *Snapshot) int64 { return s.Store.Checkpoints }),
	gauge("polylog_log_checkpoint_bytes", "Size of the last checkpoint.", func(s *Snapshot) int64 { return s.Store.CheckpointBytes }),
	gauge("polylog_log_seq", "The last transaction applied.", func(s *Snapshot) int64 { return int64(s.Store.Seq) }),
	gauge("polylog_log_durable_seq", "The last entry known to be on disk.", func(s *Snapshot) int64 { return int64(s.Store.DurableSeq) }),
	gauge("polylog_log_shards", "Partitions and queues.", func(s *Snapshot) int64 { return int64(s.Store.Shards) }),
	gauge("polylog_log_keys", "Keys of the log's map: topics, cursors, claims, committed offsets.", func(s *Snapshot) int64 { return int64(s.Store.Keys) }),
	gauge("polylog_log_key_bytes", "Bytes of the keys and values of the log's map.", func(s *Snapshot) int64 { return s.Store.KeyBytes }),
	gauge("polylog_log_segments", "Segment files.", func(s *Snapshot) int64 { return int64(s.Store.Segments) }),
	gauge("polylog_log_segment_bytes", "Disk space of segment files.", func(s *Snapshot) int64 { return s.Store.SegmentBytes }),
	gauge("polylog_log_spare_bytes", "Disk space of files kept for reuse as segments. They are freed within a minute, or when the disk is nearly full.", func(s *Snapshot) int64 { return s.Store.SpareBytes }),
	gauge("polylog_log_live_bytes", "Bytes in sealed segments that are not deleted, estimated.", func(s *Snapshot) int64 { return s.Store.LiveBytes }),
	gauge("polylog_log_index_bytes", "Memory of the indexes.", func(s *Snapshot) int64 { return int64(s.Store.IndexBytes) }),
	counter("polylog_log_removed_segments_total", "Segments removed because nothing in them was live.", func(s *Snapshot) int64 { return s.Store.RemovedSegments }),
	counter("polylog_log_reused_segments_total", "Segments that reuse an earlier file.", func(s *Snapshot) int64 { return s.Store.ReusedSegments }),
	counter("polylog_log_rewritten_segments_total", "Segment files rewritten without their deleted records.", func(s *Snapshot) int64 { return s.Store.RewrittenSegments }),
	counter("polylog_log_copied_bytes_total", "Bytes copied by cleaning.", func(s *Snapshot) int64 { return s.Store.CopiedBytes }),
	counter("polylog_log_reclaimed_bytes_total", "Disk space reclaimed by cleaning.", func(s *Snapshot) int64 { return s.Store.ReclaimedBytes }),
	counter("polylog_log_corrupt_reads_total", "Reads that found a wrong checksum or a damaged file. If not 0, check the disk.", func(s *Snapshot) int64 { return s.Store.CorruptReads }),
	gauge("polylog_log_damaged_files", "Damaged files that are not healed.", func(s *Snapshot) int64 { return s.Store.DamagedFiles }),
	counter("polylog_log_healed_files_total", "Damaged files that were healed. If not 0, check the disk.", func(s *Snapshot) int64 { return s.Store.HealedFiles }),
	counter("polylog_log_scrubs_total", "Completed scrubs of the whole log.", func(s *Snapshot) int64 { return s.Store.ScrubPasses }),
	gauge("polylog_disk_free_bytes", "Free space on the disk of the data directory.", func(s *Snapshot) int64 { return s.Store.FreeSpace.Free }),
	gauge("polylog_disk_free_min_bytes", "The threshold of the disk alarm; 0 if there is none.", func(s *Snapshot) int64 { return s.Store.FreeSpace.Min }),
	gauge("polylog_disk_alarm", "1 while this node's disk blocks publishers.", func(s *Snapshot) int64 { return one(s.Store.FreeSpace.Alarm) }),

	ofCluster(Gauge, "polylog_cluster_live_nodes", "Nodes that have neither stopped nor been declared gone.", func(f *cluster.Stats) int64 { return f.Live }),
	ofCluster(Gauge, "polylog_cluster_tolerated_failures", "How many more nodes may fail, whichever they are, while writes go on. It is a few seconds old.",
		func(f *cluster.Stats) int64 { return f.Tolerates }),
	ofCluster(Gauge, "polylog_cluster_leader", "1 on the leader, which runs retention, expiry and delays for the cluster.", func(f *cluster.Stats) int64 { return one(f.Leads) }),
	ofCluster(Gauge, "polylog_cluster_available", "1 while this node takes writes, 0 while it cannot write to a majority.", func(f *cluster.Stats) int64 { return one(f.Available) }),
	ofCluster(Gauge, "polylog_cluster_nodes", "Nodes of the cluster, running or not, until they are removed.", func(f *cluster.Stats) int64 { return f.Members }),
	ofCluster(Gauge, "polylog_cluster_last_entry", "The last entry of the replicated log that this node has received.", func(f *cluster.Stats) int64 { return int64(f.Last) }),
	ofCluster(Gauge, "polylog_cluster_lag_entries", "Entries of the replicated log that this node has not received yet.", func(f *cluster.Stats) int64 { return int64(f.Behind) }),
	ofCluster(Gauge, "polylog_cluster_lag_proposals", "Transactions that this node has received and not applied yet.", func(f *cluster.Stats) int64 { return f.Pending }),
	ofCluster(Gauge, "polylog_cluster_waiting_bytes", "Bytes that this node has proposed and that are not replicated yet.", func(f *cluster.Stats) int64 { return f.Waiting }),
	ofCluster(Gauge, "polylog_cluster_needed_entry", "The first entry of the replicated log that this node may read again. Entries before the lowest of all nodes are trimmed.", func(f *cluster.Stats) int64 { return int64(f.Need) }),
	ofCluster(Gauge, "polylog_cluster_order_bytes", "Size of the replicated log on each node that has a copy, as the leader last saw it; 0 elsewhere.", func(f *cluster.Stats) int64 { return f.OrderBytes }),
	{
		Description{"polylog_cluster_clock_offset_seconds", "How far this machine's clock is ahead of the majority's. Beyond one second either way, the node uses the majority's time.", Gauge, nil},
		func(s *Snapshot, out func(float64, ...string)) {
			if s.Cluster != nil {
				out(s.Cluster.ClockOffset.Seconds())
			}
		},
	},
	{
		Description{"polylog_cluster_slow_sync_seconds", "The longest that a sync of this node's disk took in the last 10 s, in steps of 1/32 of storage.disk_timeout. It is 0 for a quick disk.", Gauge, nil},
		func(s *Snapshot, out func(float64, ...string)) {
			if s.Cluster != nil {
				out(s.Cluster.SlowSync.Seconds())
			}
		},
	},
	ofCluster(Counter, "polylog_cluster_resent_total", "Chunks of transactions that this node sent more than once.", func(f *cluster.Stats) int64 { return f.Resent }),
	ofCluster(Gauge, "polylog_cluster_body_bytes", "Size of the large chunks (bodies) that this node keeps beside the replicated log.",
		func(f *cluster.Stats) int64 { return f.BodyBytes }),
	ofCluster(Counter, "polylog_cluster_bodies_sent_total", "Bodies that this node sent to the other nodes directly.",
		func(f *cluster.Stats) int64 { return f.BodiesSent }),
	ofCluster(Counter, "polylog_cluster_bodies_inlined_total", "Sent bodies that no majority stored within a second, and that went through the replicated log instead.",
		func(f *cluster.Stats) int64 { return f.BodiesInlined }),
	ofCluster(Counter, "polylog_cluster_bodies_fetched_total", "Bodies that this node lacked and fetched from another node.",
		func(f *cluster.Stats) int64 { return f.BodiesFetched }),
	ofCluster(Counter, "polylog_cluster_bodies_damaged_total", "Bodies that this node found damaged, on its disk or on arrival.",
		func(f *cluster.Stats) int64 { return f.BodiesDamaged }),
	ofCluster(Counter, "polylog_cluster_refused_total", "Chunks ignored as duplicates, out of order, or from a fenced node.", func(f *cluster.Stats) int64 { return f.Refused }),

	gauge("polylog_queues", "Queues in use: with consumers, or with messages delivered and not settled.", func(s *Snapshot) int64 { return s.Queues.Queues }),
	gauge("polylog_queue_consumers", "Consumers of queues.", func(s *Snapshot) int64 { return s.Queues.Consumers }),
	gauge("polylog_queue_unsettled_messages", "Messages delivered and not settled.", func(s *Snapshot) int64 { return s.Queues.Out }),
	gauge("polylog_queue_delayed_messages", "Messages that wait for a delayed retry, in the whole cluster.", func(s *Snapshot) int64 { return s.Queues.Delayed }),
	gauge("polylog_queue_parked_messages", "Dead letters that wait until their target takes them, in the whole cluster.", func(s *Snapshot) int64 { return s.Queues.Parked }),
	counter("polylog_queue_taken_total", "Messages handed to consumers.", func(s *Snapshot) int64 { return s.Queues.Taken }),
	counter("polylog_queue_dealt_total", "Messages handed to consumers in a cluster without a further round of the replicated log.",
		func(s *Snapshot) int64 { return s.Queues.Assigned }),
	counter("polylog_queue_slid_total", "Messages claimed in a cluster by sliding takes, which do not conflict with other nodes.",
		func(s *Snapshot) int64 { return s.Queues.RangeClaimed }),
	counter("polylog_queue_settled_total", "Messages acknowledged, or taken without acknowledgement.", func(s *Snapshot) int64 { return s.Queues.Settled }),
	counter("polylog_queue_returned_total", "Messages requeued.", func(s *Snapshot) int64 { return s.Queues.Returned }),
	counter("polylog_queue_discarded_total", "Messages rejected without requeue.", func(s *Snapshot) int64 { return s.Queues.Discarded }),
	counter("polylog_queue_over_limit_total", "Messages removed at their queue's delivery limit.", func(s *Snapshot) int64 { return s.Queues.OverLimit }),
	counter("polylog_queue_expired_total", "Messages removed after their TTL.", func(s *Snapshot) int64 { return s.Queues.Expired }),
	ofMisses("polylog_topic_missed_messages_total", "Messages that were removed before a reader reached them.",
		"protocol", func(c topic.MissCount) string { return c.Protocol }),
	ofMisses("polylog_reader_missed_messages_total", "The same messages, by the kind of reader.", "reader", func(c topic.MissCount) string { return c.Reader }),
	endsOfNode,
	ofViolations("polylog_topic_invalid_messages_total", "Messages that did not fit their topic's schema, and were refused, diverted or only counted."),
	ofDeaths("polylog_queue_dead_lettered_total", "Messages that became dead letters, parked ones included.", func(c queue.DeathCount) int64 { return c.DeadLettered }),
	ofDeaths("polylog_queue_dropped_total", "Messages that a queue removed or refused, and did not dead-letter or keep.", func(c queue.DeathCount) int64 { return c.Dropped }),
	counter("polylog_queues_expired_total", "Queues deleted by x-expires.", func(s *Snapshot) int64 { return s.Queues.ExpiredQueues }),
	counter("polylog_queue_timed_out_total", "Messages held longer than their queue's consumer timeout.", func(s *Snapshot) int64 { return s.Queues.TimedOut }),
	counter("polylog_queue_duplicates_total", "Messages left out by deduplication.", func(s *Snapshot) int64 { return s.Queues.Duplicates }),
	gauge("polylog_groups", "Consumer groups with members, or waiting for some.", func(s *Snapshot) int64 { return s.Groups.Groups }),
	counter("polylog_group_generations_total", "Rebalances of consumer groups.", func(s *Snapshot) int64 { return s.Groups.Generations }),
	counter("polylog_group_members_lost_total", "Group members removed after a session or rebalance timeout.", func(s *Snapshot) int64 { return s.Groups.MembersLost }),
	counter("polylog_group_bookmarks_moved_total", "Offsets that groups committed.", func(s *Snapshot) int64 { return s.Groups.BookmarksMoved }),
	counter("polylog_group_bookmarks_forgotten_total", "Committed offsets forgotten, of deleted topics and unused groups.",
		func(s *Snapshot) int64 { return s.Groups.BookmarksForgotten }),
	counter("polylog_queue_conflicts_total", "Deliveries retried because the queue's cursor had moved meanwhile.", func(s *Snapshot) int64 { return s.Queues.Conflicts }),

	gauge("polylog_delayed_messages", "Messages that wait for their x-delay to pass, in the whole cluster.", func(s *Snapshot) int64 { return s.Delays.Waiting }),
	counter("polylog_delayed_released_total", "Delayed messages that were due and had a queue.", func(s *Snapshot) int64 { return s.Delays.Released }),
	counter("polylog_delayed_dropped_total", "Delayed messages that were due and had no queue.", func(s *Snapshot) int64 { return s.Delays.Dropped }),

	ofAMQP(Gauge, "polylog_amqp_channels", "Open channels.", func(f *amqp.Stats) int64 { return f.Channels }),
	ofAMQP(Gauge, "polylog_amqp_consumers", "Consumers.", func(f *amqp.Stats) int64 { return f.Consumers }),
	ofAMQP(Counter, "polylog_amqp_handshakes_failed_total", "Connections that ended before they were open.", func(f *amqp.Stats) int64 { return f.HandshakesFailed }),
	ofAMQP(Counter, "polylog_amqp_logins_refused_total", "Connections refused for their user, password or vhost.", func(f *amqp.Stats) int64 { return f.LoginsRefused }),
	ofAMQP(Counter, "polylog_amqp_heartbeats_missed_total", "Connections closed because the client was silent.", func(f *amqp.Stats) int64 { return f.HeartbeatsMissed }),
	ofAMQP(Counter, "polylog_amqp_slow_clients_total", "Connections closed because the client did not read.", func(f *amqp.Stats) int64 { return f.SlowClients }),
	ofAMQP(Counter, "polylog_amqp_connection_errors_total", "Connections closed with an error.", func(f *amqp.Stats) int64 { return f.ConnectionErrors }),
	ofAMQP(Counter, "polylog_amqp_channel_errors_total", "Channels closed with an error.", func(f *amqp.Stats) int64 { return f.ChannelErrors }),
	ofAMQP(Counter, "polylog_amqp_received_bytes_total", "Bytes read.", func(f *amqp.Stats) int64 { return f.BytesRead }),
	ofAMQP(Counter, "polylog_amqp_sent_bytes_total", "Bytes written.", func(f *amqp.Stats) int64 { return f.BytesWritten }),
	ofAMQP(Counter, "polylog_amqp_published_total", "Messages taken from publishers.", func(f *amqp.Stats) int64 { return f.Published }),
	ofAMQP(Counter, "polylog_amqp_confirmed_total", "Messages confirmed to publishers.", func(f *amqp.Stats) int64 { return f.Confirmed }),
	ofAMQP(Counter, "polylog_amqp_refused_total", "Messages refused to publishers (basic.nack).", func(f *amqp.Stats) int64 { return f.Refused }),
	ofAMQP(Counter, "polylog_amqp_unroutable_total", "Messages routed to no queue.", func(f *amqp.Stats) int64 { return f.Unroutable }),
	ofAMQP(Counter, "polylog_amqp_unbound_total", "Unroutable messages dropped, without late replies, Celery's events and JMS topics.",
		func(f *amqp.Stats) int64 { return f.Unbound }),
	ofAMQP(Counter, "polylog_amqp_unroutable_returned_total", "Unroutable messages returned (basic.return).", func(f *amqp.Stats) int64 { return f.Returned }),
	ofAMQP(Counter, "polylog_amqp_delivered_total", "Messages sent to consumers.", func(f *amqp.Stats) int64 { return f.Delivered }),
	ofAMQP(Counter, "polylog_amqp_got_total", "Messages sent in answer to basic.get.", func(f *amqp.Stats) int64 { return f.Got }),
	ofAMQP(Counter, "polylog_amqp_got_nothing_total", "basic.get on an empty queue.", func(f *amqp.Stats) int64 { return f.GotNothing }),
	ofAMQP(Counter, "polylog_amqp_acknowledged_total", "Messages acknowledged by consumers.", func(f *amqp.Stats) int64 { return f.Acknowledged }),
	ofAMQP(Counter, "polylog_amqp_requeued_total", "Messages that consumers requeued.", func(f *amqp.Stats) int64 { return f.Requeued }),
	ofAMQP(Counter, "polylog_amqp_rejected_total", "Messages rejected without requeue.", func(f *amqp.Stats) int64 { return f.Rejected }),
	ofAMQP(Counter, "polylog_amqp_publish_commits_total", "Transactions that published. polylog_amqp_published_total divided by it is how many messages share one.", func(f *amqp.Stats) int64 { return f.PublishCommits }),
	ofAMQP(Counter, "polylog_amqp_settle_commits_total", "Transactions that acknowledged, requeued or rejected.", func(f *amqp.Stats) int64 { return f.SettleCommits }),
	ofAMQP(Counter, "polylog_amqp_publishers_blocked_total", "Times that a publisher waited for disk space, or over a second for memory.", func(f *amqp.Stats) int64 { return f.PublishersBlocked }),
	{Description{"polylog_amqp_connections", "Open connections by the version of AMQP. The other AMQP metrics count both versions, and a session of 1.0 as a channel.", Gauge, []string{"version"}},
		func(s *Snapshot, out func(float64, ...string)) {
			if s.AMQP != nil {
				out(float64(s.AMQP.Connections-s.AMQP10.Connections), "0-9-1")
				out(float64(s.AMQP10.Connections), "1.0")
			}
		}},
	ofAMQP10(Gauge, "polylog_amqp_sessions", "Open sessions of AMQP 1.0.", func(f *amqp10.Stats) int64 { return f.Sessions }),
	ofAMQP10(Gauge, "polylog_amqp_links", "Attached links of AMQP 1.0.", func(f *amqp10.Stats) int64 { return f.Links }),
	ofAMQP10(Counter, "polylog_amqp_link_errors_total", "Links that were refused, or detached with an error.", func(f *amqp10.Stats) int64 { return f.LinkErrors }),
	ofAMQP10(Counter, "polylog_amqp_link_published_total", "Messages taken from publishers of AMQP 1.0.", func(f *amqp10.Stats) int64 { return f.Published }),
	ofAMQP10(Counter, "polylog_amqp_link_delivered_total", "Messages sent to consumers of AMQP 1.0.", func(f *amqp10.Stats) int64 { return f.Delivered }),

	ofKafka(Counter, "polylog_kafka_requests_total", "Requests.", func(f *kafka.Stats) int64 { return f.Requests }),
	ofKafka(Counter, "polylog_kafka_broken_connections_total", "Connections closed for bad input.", func(f *kafka.Stats) int64 { return f.RequestErrors }),
	ofKafka(Counter, "polylog_kafka_received_bytes_total", "Bytes of requests.", func(f *kafka.Stats) int64 { return f.BytesIn }),
	ofKafka(Counter, "polylog_kafka_sent_bytes_total", "Bytes of answers.", func(f *kafka.Stats) int64 { return f.BytesOut }),
	ofKafka(Counter, "polylog_kafka_produced_batches_total", "Batches produced.", func(f *kafka.Stats) int64 { return f.ProducedBatches }),
	ofKafka(Counter, "polylog_kafka_produced_records_total", "Records produced.", func(f *kafka.Stats) int64 { return f.ProducedRecords }),
	ofKafka(Counter, "polylog_kafka_produced_bytes_total", "Bytes of batches produced.", func(f *kafka.Stats) int64 { return f.ProducedBytes }),
	ofKafka(Counter, "polylog_kafka_fetched_bytes_total", "Bytes of batches fetched.", func(f *kafka.Stats) int64 { return f.FetchedBytes }),
	ofKafka(Counter, "polylog_kafka_fetches_waited_total", "Fetches that had to wait for records.", func(f *kafka.Stats) int64 { return f.FetchesWaited }),
	ofKafka(Gauge, "polylog_kafka_fetch_sessions", "Fetch sessions held.", func(f *kafka.Stats) int64 { return f.FetchSessions }),
	ofKafka(Counter, "polylog_kafka_fetch_sessions_evicted_total", "Fetch sessions evicted.", func(f *kafka.Stats) int64 { return f.FetchEvictions }),
	counter("polylog_transactions_committed_total", "Transactions committed.", func(s *Snapshot) int64 { return s.Transactions.Committed }),
	counter("polylog_transactions_aborted_total", "Transactions aborted by their producer or its successor.", func(s *Snapshot) int64 { return s.Transactions.Aborted }),
	counter("polylog_transactions_timed_out_total", "Transactions aborted after their timeout.", func(s *Snapshot) int64 { return s.Transactions.TimedOut }),
	gauge("polylog_transactions_open", "Open transactions of the whole cluster.", func(s *Snapshot) int64 { return s.Transactions.Open }),
	gauge("polylog_transaction_oldest_seconds", "For how long the oldest open transaction has held up consumers.", func(s *Snapshot) int64 { return s.Transactions.OldestMillis / 1000 }),
	gauge("polylog_transactional_ids", "Transactional ids that have not expired.", func(s *Snapshot) int64 { return s.Transactions.IDs }),
	counter("polylog_quota_pauses_total", "Times that a quota paused a connection of any protocol.", func(s *Snapshot) int64 { return s.QuotaPauses }),
}, slices.Concat(mqttRows, stompRows, memoryRows, linkRows, tierRows, tlsRows, nodeRows, alertRows)...)
