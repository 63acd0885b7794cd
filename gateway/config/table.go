package config

import (
	"math"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/logstore/record"
)

// setting is one row of the table: a key and all that is known of it.
type setting struct {
	key  string // as in the file, sections joined by dots
	to   value
	help string // what it does, for operators; ends with a full stop
}

// env is the environment variable that overrides the key.
func (s setting) env() string {
	return EnvPrefix + strings.ToUpper(strings.ReplaceAll(s.key, ".", "_"))
}

const century = 100 * 365 * day

// settings returns the table, bound to the fields of c. The keys of a section stand together,
// because they are printed in this order.
func (c *Config) settings() []setting {
	return []setting{
		{"data", text{&c.Data, "a directory"},
			"The directory of the log, created if missing. Only one process may use it."},
		{"node", text{&c.Node, "a name"},
			"This node's name, shown in the index topic and to clients. A cluster requires a unique one."},
		{"definitions", optional{&c.Definitions, `a file, or ""`},
			"Definitions from RabbitMQ or polylog export, imported at each start before clients connect. A wrong file stops the start."},
		{"remotes", remotes{&c.Remotes},
			"The other brokers that shovels, federation and bridges may dial, as their URIs name them. ca vouches for a remote's certificate in place of the system's authorities, and cert and key are this broker's own."},

		{"cluster.listen", address{&c.Cluster.Listen},
			"The address for the other nodes. Without it, or cluster.nats, the node runs alone."},
		{"cluster.advertise", optional{&c.Cluster.Advertise, "HOST:PORT, or \"\": that of cluster.listen"},
			"The address that the other nodes connect to, if they cannot reach cluster.listen. Its host is also advertised to Kafka clients, unless kafka.advertise is set."},
		{"cluster.seeds", words{&c.Cluster.Seeds, "addresses (HOST:PORT), separated by commas"},
			"The addresses (cluster.listen) of all initial nodes, including this one. A node that joins later needs only some of them."},
		{"cluster.name", text{&c.Cluster.Name, "a name of letters, digits, - and _"},
			"The cluster's name, the same on all nodes."},
		{"cluster.secret", secret{&c.Cluster.Secret},
			"The required password between nodes, the same on all of them."},
		{"cluster.tls", yes{&c.Cluster.TLS.Enabled},
			"Whether nodes use TLS among themselves, or to reach cluster.nats. All nodes must agree on it."},
		{"cluster.tls_ca", optional{&c.Cluster.TLS.CA, pemFile},
			"The CAs that sign the nodes' certificates. Every server certificate from them counts as a node's, whatever its host name."},
		{"cluster.tls_cert", optional{&c.Cluster.TLS.Cert, pemFile},
			"This node's certificate for cluster.tls, if it is not tls.cert."},
		{"cluster.tls_key", optional{&c.Cluster.TLS.Key, pemFile},
			"The private key of cluster.tls_cert."},
		{"cluster.nats", urls{words{&c.Cluster.NATS, "URLs (nats://USER:PASSWORD@HOST:PORT), separated by commas"}},
			"An external NATS cluster with JetStream that holds the replicated log, instead of the embedded NATS. Its servers must run with sync_interval: always."},
		{"cluster.replicas", number{&c.Cluster.Replicas, 1, 5},
			"How many nodes, at most, hold a replica of the replicated log. An entry is confirmed once a majority of them has it on disk. A higher value takes effect once all nodes have it, except with cluster.nats. The number never shrinks."},
		{"cluster.stream_bytes", size{to: &c.Cluster.StreamBytes, min: 64 << 20, max: 1 << 42},
			"The size limit of the replicated log on each node's disk. Entries are trimmed once all nodes have applied them; at the limit, writes wait. The largest value that any node was started with applies."},
		{"cluster.backlog_bytes", size{to: &c.Cluster.BacklogBytes, min: 1 << 20, max: 1 << 42},
			"How much of the replicated log is kept for an offline node. A node that has missed more copies another node's log when it returns."},
		{"cluster.bodies", yes{&c.Cluster.Bodies},
			"Whether this node sends large batches to the other nodes directly, so that only their names pass through the replicated log. It has no effect with cluster.nats, or until all members are upgraded."},
		{"cluster.serve_alone", yes{&c.Cluster.ServeAlone},
			"Whether a node without cluster.listen and cluster.nats may serve a log that belongs to a cluster. That cluster never gets what the node confirms meanwhile. The Helm chart and the package turn it off."},
		{"cluster.gone_after", duration{to: &c.Cluster.GoneAfter, min: time.Second, max: time.Hour},
			"How long a node may be silent before it is declared gone. Its unacknowledged messages are then requeued, and its exclusive and auto-delete queues are deleted."},

		{"container.guess", yes{&c.Container.Guess},
			"Whether to recognize clients on the host and in neighboring containers, on a default network of Docker or Podman. They count as local unless users is set, and a single node advertises 127.0.0.1 to Kafka clients on the host. The image turns this on."},

		{"log.level", choice{&c.Log.Level, []string{"debug", "info", "warn", "error"}},
			"The lowest level logged."},
		{"log.format", choice{&c.Log.Format, []string{"auto", "console", "json"}},
			"The format of the log on stderr. auto means console on a terminal, and json elsewhere."},

		{"sync.policy", syncPolicy{&c.Sync.Policy},
			"When writes are synced to disk. always: before a message is confirmed. interval: every sync.interval, so a power loss may lose the messages confirmed in that time. os: when the operating system decides. Under every policy, a killed process loses nothing confirmed."},
		{"sync.interval", duration{to: &c.Sync.Interval, min: time.Millisecond, max: time.Minute},
			"The time between syncs under sync.policy interval."},

		{"storage.segment_bytes", size{to: &c.Storage.SegmentBytes, min: 64 << 10, max: 1 << 30},
			"The size of a segment file."},
		{"storage.checkpoint_bytes", size{to: &c.Storage.CheckpointBytes, min: 1 << 20, max: 1 << 40},
			"The bytes written between checkpoints, which a start after a crash may replay."},
		{"storage.clean_rate", size{to: &c.Storage.CleanRate, min: 64 << 10, max: 1 << 40, zero: "no limit"},
			"How many bytes a second the cleaner may copy to reclaim the space of deleted messages."},
		{"storage.free_min", size{to: &c.Storage.FreeMin, min: 1 << 20, max: 1 << 42, zero: "in a cluster a twentieth of the disk, from 32MiB to 256MiB; no alarm on a single node"},
			"The disk alarm: publishers are blocked while less disk space is free, in a cluster on all nodes."},
		{"storage.disk_timeout", duration{to: &c.Storage.DiskTimeout, min: time.Second, max: time.Hour, zero: "the disk is not watched"},
			"How long the disk may leave a write or a sync unanswered. After that the node is not ready, and leaves its cluster until the disk answers."},
		{"storage.scrub_rate", size{to: &c.Storage.ScrubRate, min: 64 << 10, max: 1 << 40, zero: "no scrub"},
			"How many bytes a second are read in the background to find damage in the log."},
		{"storage.open_files", number{&c.Storage.OpenFiles, 16, 1 << 20},
			"How many sealed segment files are kept open for reading."},
		{"storage.downgradable", yes{&c.Storage.Downgradable},
			"Whether to hold back text headers and later features, so that a node can go back to 0.2.0."},

		{"amqp.listen", address{&c.AMQP.Listen},
			"The address for AMQP clients."},
		{"amqp.listen_tls", address{&c.AMQP.ListenTLS},
			"The address for AMQP over TLS (amqps), like :5671."},
		{"amqp.connections", number{&c.AMQP.Connections, 1, 1 << 20},
			"The connection limit of each AMQP listener. Further ones are closed."},
		{"amqp.frame_max", size{to: &c.AMQP.FrameMax, min: 4 << 10, max: 16 << 20},
			"The largest frame size offered to clients."},
		{"amqp.channel_max", number{&c.AMQP.ChannelMax, 1, math.MaxUint16},
			"How many channels, or sessions of AMQP 1.0, a connection may have open."},
		{"amqp.heartbeat", duration{to: &c.AMQP.Heartbeat, min: time.Second, max: math.MaxUint16 * time.Second, step: time.Second, zero: "none"},
			"The heartbeat interval suggested to clients. A connection that is silent for two intervals is closed."},
		{"amqp.message_max", size{to: &c.AMQP.MessageMax, min: 1 << 10, max: messageMax},
			"The largest message body that an AMQP client may publish."},
		{"amqp.publish_buffer", size{to: &c.AMQP.PublishBuffer, min: 64 << 10, max: 64 << 20},
			"How many published bytes of a connection may wait to be stored before reading pauses. A single larger message is still accepted."},
		{"amqp.delivery_buffer", size{to: &c.AMQP.DeliveryBuffer, min: 64 << 10, max: 64 << 20},
			"How many bytes may wait to be sent on a connection before deliveries pause. A single larger message is still delivered."},
		{"amqp.unacked_max", number{&c.AMQP.UnackedMax, 1, 1 << 24},
			"The limit of unacknowledged messages on a channel that has set no prefetch. In AMQP 1.0 it is also the limit of a connection's unsettled messages of streams: a transaction cannot settle those beyond it."},
		{"amqp.handshake_timeout", duration{to: &c.AMQP.HandshakeTimeout, min: 100 * time.Millisecond, max: 10 * time.Minute},
			"How long a client may take to open a connection."},
		{"amqp.write_timeout", duration{to: &c.AMQP.WriteTimeout, min: 100 * time.Millisecond, max: day},
			"How long a client may take to receive the next 256 KiB. A slower client is disconnected once it also stops sending."},
		{"amqp.close_timeout", duration{to: &c.AMQP.CloseTimeout, min: 10 * time.Millisecond, max: time.Hour},
			"How long a client may take to answer when the broker closes its connection."},
		{"amqp.v1", yes{&c.AMQP.V1},
			"Whether the AMQP listeners accept AMQP 1.0 too."},

		{"kafka.listen", endpoints[address]{&c.Kafka.Listen},
			"The address for Kafka clients, with or without SASL. The default admits only this machine."},
		{"kafka.anonymous", choice{&c.Kafka.Anonymous, []string{"auto", "none", "local", "all"}},
			"Which Kafka clients need no login; local means those on this machine. auto means all until the first user or grant is stored, and local from then on and with TLS."},
		{"kafka.vhosts", words{(*[]string)(&c.KafkaVhosts), "VHOST, or NAME=VHOST for each listener, separated by commas"},
			"The vhost of Kafka clients whose login names none. Without an entry it is /."},
		{"kafka.advertise", endpoints[advertised]{&c.Kafka.Advertise},
			"The address advertised to Kafka clients. Set it when they reach the broker through a proxy or a port mapping. Each named listener has its own."},
		{"kafka.listen_tls", endpoints[address]{&c.Kafka.ListenTLS},
			"The address for Kafka over TLS (SSL and SASL_SSL), like :9093."},
		{"kafka.advertise_tls", endpoints[advertised]{&c.Kafka.AdvertiseTLS},
			"The address advertised to the clients of kafka.listen_tls. tls.cert must be valid for its host."},
		{"kafka.node_id", number{&c.Kafka.NodeID, 0, math.MaxInt32},
			"The broker id in the Kafka protocol. A cluster chooses an unused id if this one is unset, 0 or taken."},
		{"kafka.connections", number{&c.Kafka.Connections, 1, 1 << 20},
			"The connection limit of each Kafka listener. Further ones are closed."},
		{"kafka.auto_create_topics", yes{&c.Kafka.AutoCreate},
			"Whether a missing topic is created for a Kafka client that allows it."},
		{"kafka.partitions", number{&c.Kafka.Partitions, 1, 10_000},
			"The default number of partitions of a new topic."},
		{"kafka.request_max", size{to: &c.Kafka.RequestMax, min: 64 << 10, max: 1 << 30},
			"The largest produce request. A connection that announces a larger one is closed."},
		{"kafka.other_request_max", size{to: &c.Kafka.OtherMax, min: 64 << 10, max: 1 << 30},
			"The largest request of any other kind."},
		{"kafka.response_max", size{to: &c.Kafka.ResponseMax, min: 64 << 10, max: 1 << 30},
			"The limit of record bytes in a fetch response, whatever the client asks for. A single larger batch is still returned whole."},
		{"kafka.message_max", size{to: &c.Kafka.MessageMax, min: 1 << 10, max: messageMax},
			"The largest record batch, for topics that do not set max.message.bytes."},
		{"kafka.in_flight", number{&c.Kafka.InFlight, 1, 10_000},
			"How many requests of a connection may be unanswered before reading pauses."},
		{"kafka.connection_memory", size{to: &c.Kafka.Memory, min: 256 << 10, max: 1 << 40},
			"How many request and response bytes of a connection may be in flight before reading pauses. A single larger request is still accepted."},
		{"kafka.decoding_memory", size{to: &c.Kafka.Decoding, min: 16 << 20, max: 1 << 40},
			"The memory for decoding the requests of all connections. Each request reserves its worst case, and further requests wait."},
		{"kafka.fetch_sessions", number{&c.Kafka.Sessions, 1, 1 << 20},
			"The limit of fetch sessions of all connections. The oldest are evicted."},
		{"kafka.idle_timeout", duration{to: &c.Kafka.IdleTimeout, min: time.Second, max: century, zero: "never"},
			"How long a connection may send no request."},
		{"kafka.login_timeout", duration{to: &c.Kafka.LoginTimeout, min: 100 * time.Millisecond, max: day},
			"How long a Kafka client may take to log in with SASL."},
		{"kafka.stall_timeout", duration{to: &c.Kafka.StallTime, min: 100 * time.Millisecond, max: day},
			"How long a connection may stall in the middle of a request, or leave a response unread."},
		{"kafka.producer_retention", duration{to: &c.Kafka.Producers, min: time.Minute, max: century},
			"How long a partition remembers an idle idempotent producer. A batch that is resent later is stored twice."},
		{"kafka.transaction_timeout_max", duration{to: &c.Kafka.TransactionMax, min: time.Second, max: 24 * day},
			"The longest transaction timeout that a producer may ask for. An open transaction holds up the consumers of its partitions for that long."},
		{"kafka.transactional_id_retention", duration{to: &c.Kafka.TransactionalIDs, min: time.Minute, max: century},
			"How long an unused transactional id is remembered. Its producer must then initialize again."},
		{"kafka.producer_batches", number{&c.Kafka.Batches, 1, 1 << 24},
			"How many recent batches of idempotent producers are cached, so that a duplicate is answered without reading the log."},

		{"mqtt.listen", address{&c.MQTT.Listen},
			"The address for MQTT clients. If the default port is taken, the broker warns and starts without MQTT."},
		{"mqtt.listen_tls", address{&c.MQTT.ListenTLS},
			"The address for MQTT over TLS (mqtts), like :8883."},
		{"mqtt.anonymous", choice{&c.MQTT.Anonymous, []string{"none", "local", "all"}},
			"Which MQTT clients may connect without a user name; local means those on this machine. Without grants of their own they may do everything in the vhost /."},
		{"mqtt.connections", number{&c.MQTT.Connections, 1, 1 << 20},
			"The connection limit of each MQTT listener. Further ones are closed."},
		{"mqtt.partitions", number{&c.MQTT.Partitions, 1, 10_000},
			"The partition count of a topic that an MQTT publish creates."},
		{"mqtt.rules", mqttRules{&c.MQTT.Rules},
			"Rules that store the publishes that match a filter in one topic, instead of the topic of their first level. The first match wins. key is the level that becomes the record's key, by default the whole MQTT topic."},
		{"mqtt.packet_max", size{to: &c.MQTT.PacketMax, min: 1 << 10, max: messageMax},
			"The largest packet that a client may send."},
		{"mqtt.receive_max", number{&c.MQTT.ReceiveMax, 1, math.MaxUint16},
			"The receive maximum sent to clients of version 5: how many of their publishes may be unacknowledged."},
		{"mqtt.in_flight", number{&c.MQTT.InFlight, 1, 4096},
			"How many messages to a client may be unacknowledged, unless its receive maximum is lower."},
		{"mqtt.subscriptions_max", number{&c.MQTT.Subscriptions, 1, 20_000},
			"How many subscriptions a session may have."},
		{"mqtt.sessions_max", number{&c.MQTT.Sessions, 1, 1 << 30},
			"How many sessions the cluster may have, online and offline. Further persistent sessions are refused. An offline one takes about 1 KiB of memory on each node."},
		{"mqtt.retained_max", number{&c.MQTT.Retained, 1, 1 << 30},
			"How many retained messages the cluster may have. Retained publishes to further topics are refused. Each node keeps messages of up to 4 KiB in memory."},
		{"mqtt.denied_filters", words{&c.MQTT.DeniedFilters, "topic filters, separated by commas"},
			"Filters that nobody may subscribe to, like \"#,+/#\". They are compared as text, so other filters still match the same topics."},
		{"mqtt.qos0_backlog", number{&c.MQTT.QoS0Backlog, 1, 1 << 30},
			"How many records of a partition a slow subscriber may be behind. It loses older QoS 0 messages."},
		{"mqtt.backlog_time", duration{to: &c.MQTT.BacklogTime, min: time.Second, max: century, zero: "as far as retention"},
			"How far back a slow or returning subscriber reads. It loses older messages of every QoS, which is counted and logged."},
		{"mqtt.backlog_bytes", size{to: &c.MQTT.BacklogBytes, min: 1 << 20, max: 1 << 50, zero: "as far as retention"},
			"How many stored bytes of a partition a subscriber may be behind. It loses older messages of every QoS."},
		{"mqtt.backlog_records", number{&c.MQTT.BacklogRecords, 0, 1 << 30},
			"How many records of a partition a subscriber may be behind, including those that its filters do not match. It loses older messages of every QoS. 0 means as far as retention."},
		{"mqtt.keep_alive_max", duration{to: &c.MQTT.KeepAliveMax, min: time.Second, max: math.MaxUint16 * time.Second, step: time.Second, zero: "no limit"},
			"The keep alive that a client of version 5 must use if it asks for a longer one or for none."},
		{"mqtt.session_expiry_max", duration{to: &c.MQTT.SessionExpiryMax, min: time.Second, max: century, step: time.Second, zero: "no limit"},
			"The longest time that a session outlives its connection. It also applies to persistent sessions of version 3, which name no time."},
		{"mqtt.connect_timeout", duration{to: &c.MQTT.ConnectTimeout, min: 100 * time.Millisecond, max: 10 * time.Minute},
			"How long a new connection may take to send CONNECT and authenticate."},
		{"mqtt.write_timeout", duration{to: &c.MQTT.WriteTimeout, min: 100 * time.Millisecond, max: day},
			"How long a client may take to receive the next 256 KiB. A slower client is disconnected, unless it still meets its keep alive."},

		{"websocket.listen", address{&c.WebSocket.Listen},
			"The address for MQTT over WebSocket, like 127.0.0.1:8083. The keys of mqtt apply, except listen and connections."},
		{"websocket.listen_tls", address{&c.WebSocket.ListenTLS},
			"The address for MQTT over WebSocket with TLS (wss), like :8084."},
		{"websocket.origins", words{&c.WebSocket.Origins, "origins like https://app.example.com, separated by commas, or *"},
			"The web pages that may connect, besides those from localhost. With *, any page that a user opens can reach the broker through that user's browser."},
		{"websocket.connections", number{&c.WebSocket.Connections, 1, 1 << 20},
			"The connection limit of each WebSocket listener. Further ones are closed."},

		{"http.listen", address{&c.HTTP.Listen},
			"The address for the web page, the API and the commands, and for /metrics, /healthz and /readyz, which need no login."},
		{"http.listen_tls", address{&c.HTTP.ListenTLS},
			"The address for HTTPS, like :15671. It serves the same routes as http.listen."},
		{"http.pprof", yes{&c.HTTP.Pprof},
			"Whether to serve profiles of the process under /debug/pprof/."},
		{"http.secret", secret{&c.HTTP.Secret},
			"The secret that 'polylog backup' needs, and that 'polylog topic', 'group', 'queue' and 'move' take in place of a login. With it, a client of http.listen can read and remove every message."},

		{"schemas.listen", address{&c.Schemas.Listen},
			"The address for the API of Confluent's Schema Registry, like :8081. Its clients log in as the broker's users."},
		{"schemas.listen_tls", address{&c.Schemas.ListenTLS},
			"The address for the schema registry over HTTPS, like :8082."},

		{"tls.cert", optional{&c.TLS.Cert, pemFile},
			"The broker's certificate for every listen_tls, followed by its intermediate certificates. All TLS files are reloaded when they change."},
		{"tls.key", optional{&c.TLS.Key, pemFile},
			"The private key of tls.cert, without a password."},
		{"tls.client_ca", optional{&c.TLS.ClientCA, pemFile},
			"The CAs that sign client certificates. Without it, clients are not asked for one."},
		{"tls.require_client_cert", yes{&c.TLS.RequireClient},
			"Whether the handshake refuses a client without a certificate. HTTPS never asks for one."},
		{"tls.name_from", choice{&c.TLS.NameFrom, []string{"common_name", "subject", "dns", "email", "uri"}},
			"The part of a client certificate that is the user's name: its common name, its whole subject, or its first alternative name of that type."},
		{"tls.handshake_timeout", duration{to: &c.TLS.HandshakeTimeout, min: 100 * time.Millisecond, max: 10 * time.Minute},
			"How long a client of AMQP, Kafka or MQTT may take for the TLS handshake."},

		{"proxy.from", words{&c.Proxy.From, "IP addresses and networks like 10.0.0.0/24, separated by commas"},
			"The proxies that speak the PROXY protocol. On every listener for clients, each connection from these addresses must begin with its header."},

		{"oauth.issuer", optional{&c.OAuth.Issuer, `a text, or "": no token is accepted`},
			"The issuer (iss) whose tokens (JWT) are logins."},
		{"oauth.audience", optional{&c.OAuth.Audience, "a text"},
			"The audience (aud) that a token must name. With a dot, it also begins each scope."},
		{"oauth.jwks_url", optional{&c.OAuth.JWKSURL, `an https:// URL, or ""`},
			"Where the issuer publishes its keys."},
		{"oauth.ca", optional{&c.OAuth.CA, pemFile},
			"The CAs trusted for oauth.jwks_url, instead of the system's."},
		{"oauth.keys", optional{&c.OAuth.Keys, `a file, or ""`},
			"The issuer's public keys as a JSON Web Key Set or in PEM format, instead of oauth.jwks_url."},
		{"oauth.name_claim", text{&c.OAuth.NameClaim, "the name of a claim"},
			"The claim that names the client."},
		{"oauth.scope_claim", text{&c.OAuth.ScopeClaim, "the name of a claim"},
			"The claim that holds the scopes. Dots lead to a nested claim."},

		{"limits.connections", number{&c.Limits.Connections, 1, 1 << 20},
			"The connection limit of all protocols together. Further ones are closed."},
		{"limits.memory", size{to: &c.Limits.Memory, min: MemoryMin, max: 1 << 40, zero: "two thirds of the machine's or the container's memory"},
			"The memory for all clients together. From three quarters on, large messages wait. It is also the garbage collector's limit, unless GOMEMLIMIT is set."},
		{"limits.stall_timeout", duration{to: &c.Limits.StallTimeout, min: 100 * time.Millisecond, max: day},
			"While other clients wait for memory, a client that holds some is disconnected if it transfers less than 1 MiB in this time."},

		{"queue.ack_policy", choice{&c.Queue.AckPolicy, []string{"delete", "until-read", "retain"}},
			"The ack.policy of a new durable queue without x-ack-policy. An acknowledged message leaves the log at once (delete), when all Kafka groups and MQTT subscribers have read it (until-read), or when retention ends (retain)."},
		{"queue.requeue", choice{&c.Queue.Requeue, []string{"original", "tail"}},
			"Where a requeued message goes: before the messages that were never delivered (original), or behind all messages (tail)."},
		{"queue.counter_headers", choice{&c.Queue.CounterHeaders, []string{"auto", "always"}},
			"Which queues add x-acquired-count to a requeued message: quorum queues and those with a delivery limit or delayed retries (auto), or all (always)."},

		{"undelivered.time", duration{to: &c.Undelivered.Time, min: time.Second, max: century, zero: "nothing is kept"},
			"How long the queue __undelivered keeps an accepted message that found no place."},
		{"undelivered.bytes", size{to: &c.Undelivered.Bytes, min: 64 << 10, max: 1 << 50},
			"How much the queues __undelivered of all vhosts hold together, and at most a twentieth of the disk. The fullest loses its oldest messages."},

		{"group.session_timeout_min", duration{to: &c.Group.SessionTimeoutMin, min: 10 * time.Millisecond, max: day},
			"The shortest session timeout that a group member may ask for."},
		{"group.session_timeout_max", duration{to: &c.Group.SessionTimeoutMax, min: 10 * time.Millisecond, max: 30 * day},
			"The longest session timeout that a group member may ask for."},
		{"group.heartbeat_interval", duration{to: &c.Group.HeartbeatInterval, min: 10 * time.Millisecond, max: time.Minute},
			"How often a member of a group with the new protocol (KIP-848) or of a share group sends a heartbeat."},
		{"group.session_timeout", duration{to: &c.Group.SessionTimeout, min: time.Second, max: day},
			"How long a member of a group with the new protocol or of a share group may be silent. Members of classic groups choose their own timeout."},
		{"group.initial_delay", duration{to: &c.Group.InitialDelay, min: 0, max: time.Hour},
			"How long the first member of an empty consumer group waits for others before partitions are assigned."},
		{"group.groups_max", number{&c.Group.GroupsMax, 1, 1 << 24},
			"How many consumer groups may have members at a time, on each node."},
		{"group.members_max", number{&c.Group.MembersMax, 1, 1 << 20},
			"How many members a consumer group may have."},
		{"group.metadata_max", size{to: &c.Group.MetadataMax, min: 1, max: 64 << 10},
			"The largest metadata that a consumer group may store with a committed offset."},
		{"group.offsets_retention", duration{to: &c.Group.Offsets, min: time.Minute, max: century, zero: "for ever"},
			"How long the committed offsets of a consumer group without members are kept."},

		{"retention.time", duration{to: &c.Retain.Time, min: time.Second, max: century, zero: "for ever"},
			"How long a topic keeps its records, unless it sets retention.ms. In an AMQP queue it applies only to messages that are settled."},
		{"retention.bytes", size{to: &c.Retain.Bytes, min: 1 << 10, max: 1 << 50, zero: "no limit"},
			"How many bytes a partition keeps, unless its topic sets retention.bytes."},
		{"retention.tombstones", duration{to: &c.Retain.Tombstones, min: 0, max: century},
			"How long a compacted topic keeps a tombstone (a record with a null value), unless it sets delete.retention.ms."},
		{"retention.interval", duration{to: &c.Retain.Interval, min: 100 * time.Millisecond, max: day},
			"How often retention and compaction run. While a disk is full, they run at least every 5 s."},

		{"tier.url", optional{&c.Tier.URL, `s3://BUCKET/PREFIX, a directory, or "": off`},
			"The bucket to which old records move: one on the S3 server tier.endpoint, or a directory that all nodes share. It must exist."},
		{"tier.endpoint", optional{&c.Tier.Endpoint, `https://HOST[:PORT], http://HOST[:PORT], or ""`},
			"The S3 server, such as https://s3.eu-west-1.amazonaws.com."},
		{"tier.region", optional{&c.Tier.Region, `a name, or "": the server is asked`},
			"The region of the S3 bucket."},
		{"tier.access_key", secret{&c.Tier.AccessKey},
			"The id of the key that signs S3 requests."},
		{"tier.secret_key", secret{&c.Tier.SecretKey},
			"The secret of tier.access_key."},
		{"tier.credentials", choice{&c.Tier.Credentials, []string{KeyCredentials, InstanceCredentials}},
			"What signs S3 requests. keys: tier.access_key and tier.secret_key. instance: the AWS role of the machine, container or pod."},
		{"tier.addressing", choice{&c.Tier.Addressing, []string{"auto", "path", "virtual"}},
			"Where requests name the bucket. path: HOST/BUCKET. virtual: BUCKET.HOST. auto: virtual for the servers of Amazon, Google and Alibaba, and else path."},
		{"tier.default", yes{&c.Tier.Default},
			"Whether the records of a topic or queue move to the bucket unless it sets remote.storage.enable."},
		{"tier.local_time", duration{to: &c.Tier.LocalTime, min: 0, max: century},
			"How long records stay on the nodes' disks, unless their topic sets local.retention.ms."},
		{"tier.object_min", size{to: &c.Tier.ObjectMin, min: 1, max: 16 << 20},
			"The smallest object. Fewer due bytes of a partition stay local. Each object costs requests and memory."},
		{"tier.direct_min", size{to: &c.Tier.DirectMin, min: 4 << 10, max: 64 << 20},
			"The smallest write that goes direct by itself. Smaller ones may while a node's direct topics get four times as much a second."},
		{"tier.direct_linger", duration{to: &c.Tier.DirectLinger, min: time.Millisecond, max: 2 * time.Second},
			"How long a node gathers direct writes for one upload. A longer time makes fewer requests, and later confirms."},
		{"tier.cache", size{to: &c.Tier.Cache, min: 4 << 20, max: 1 << 40},
			"The memory for downloaded records and the node's newest packs, part of limits.memory."},
		{"tier.keep", duration{to: &c.Tier.Keep, min: time.Second, max: century},
			"How long an object stays in the bucket after its last record is deleted. A backup is complete for that long."},
		{"tier.snapshot_interval", duration{to: &c.Tier.SnapshotInterval, min: time.Second, max: 365 * day, zero: "no snapshots"},
			"How often the leader copies its log to the bucket. 'polylog tier restore' loses what was confirmed after the last copy."},

		{"problems.accept", words{&c.Problems.Accept, "kinds of problems, separated by commas"},
			"The kinds of problems that are neither shown nor alerted, such as sync."},

		{"shutdown.timeout", duration{to: &c.Shutdown.Timeout, min: 100 * time.Millisecond, max: time.Hour},
			"How long a clean shutdown waits for clients before it disconnects them. Confirmed messages are safe either way."},

		{"vhosts", vhosts{&c.Vhosts},
			"The vhosts that always exist, beside those added at run time."},
		{"users", users{&c.Users},
			"The users that always exist, beside those added at run time. Each has a name; a password or a password_hash (bcrypt); vhosts, in which it has all rights (default [\"*\"]: all, unless it has permissions); permissions, each with vhost, configure, write and read; tags; and loopback_only, whether it may connect only from this machine (the default for guest alone)."},
	}
}

// messageMax is the largest batch that the log takes, less room for the headers of a message.
const messageMax = record.MaxBatchSize - 1<<20

// Row describes a key, for documents.
type Row struct {
	Key, Env, Default, Allowed, Help string
}

// Table describes all keys, in the order in which they are documented.
func Table() []Row {
	var list []Row
	for _, s := range Default().settings() {
		list = append(list, Row{s.key, s.env(), s.to.text(), s.to.allowed(), s.help})
	}
	return list
}

// find returns the row of a key.
func find(rows []setting, key string) (setting, bool) {
	for _, s := range rows {
		if s.key == key {
			return s, true
		}
	}
	return setting{}, false
}
