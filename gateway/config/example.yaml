# The configuration of Polylog: every key there is, with its default. A broker needs no configuration file; write into yours only
# what is to be different. An environment variable overrides a key (POLYLOG_AMQP_LISTEN overrides amqp.listen), a flag overrides both.
#
# Sizes are whole numbers of B, KiB, MiB, GiB, TiB, kB, MB, GB or TB. Durations are numbers of ms, s, m, h or d.
#
# Printed by: polylog config -example

# The directory that holds the log. It is made if it does not exist. One process at a time uses it.
# Allowed: a directory.
data: data

# The name of this node, as it shows in the index topic and to clients. In a cluster every node has its own,
# and must be given it.
# Allowed: a name.
node: polylog

cluster:
  # Where the other nodes of the cluster reach this one. Without it this node is alone.
  # Allowed: HOST:PORT, :PORT for all addresses, or "": off.
  listen: ""
  # The address that the other nodes are told instead of cluster.listen, when that is not one they can use. Its
  # host is also where Kafka clients are told to find this node, unless kafka.advertise says otherwise.
  # Allowed: HOST:PORT, or "": that of cluster.listen.
  advertise: ""
  # The addresses (cluster.listen) of all nodes that the cluster begins with, this one too, in one word with
  # commas between. A node that joins later needs some of them.
  # Allowed: addresses (HOST:PORT), separated by commas.
  seeds: ""
  # The name of the cluster: the same on all of its nodes.
  # Allowed: a name of letters, digits, - and _.
  name: polylog
  # What a node must know to be one of the cluster: the same on all of its nodes. It must be given.
  # Allowed: any text.
  secret: ""
  # A NATS cluster with JetStream that is operated elsewhere and carries the order, instead of the server in each
  # node. Its servers must run with sync_interval: always.
  # Allowed: URLs (nats://USER:PASSWORD@HOST:PORT), separated by commas.
  nats: ""
  # How many nodes hold a copy of the order. A majority of them must have an entry on the disk before it is
  # confirmed. It is decided when the cluster begins; with fewer nodes, each has a copy.
  # Allowed: 1 to 5.
  replicas: 3
  # How large the order may be on each node's disk. It is trimmed as soon as all nodes have applied it; when it
  # is full, writes wait. The largest value that a node was started with holds.
  # Allowed: 64MiB to 4TiB.
  stream_bytes: 8GiB
  # How much of the order is kept for a node that is away. One that was away for longer begins with a copy of
  # another node's log.
  # Allowed: 1MiB to 4TiB.
  backlog_bytes: 1GiB
  # After how much silence a node is declared gone: what its consumers held comes back, its exclusive and
  # auto-delete queues go.
  # Allowed: 1s to 1h.
  gone_after: 10s

container:
  # Whether clients on the host and in neighboring containers are recognized, on a default network of Docker or
  # Podman. They count as this machine unless users is set, and a single node tells Kafka clients on the host
  # 127.0.0.1. The image turns it on.
  # Allowed: true, false.
  guess: false

log:
  # What is logged: this level and all that are more serious.
  # Allowed: debug, info, warn, error.
  level: info
  # How it is logged, on stderr. auto is console on a terminal and json elsewhere.
  # Allowed: auto, console, json.
  format: auto

sync:
  # When what was written is forced to the disk. always: before a producer is told that its message is stored.
  # interval: every sync.interval, so a power loss may take confirmed messages of that time. os: when the
  # operating system likes. A killed process loses nothing confirmed in any of them.
  # Allowed: always, interval, os.
  policy: always
  # The time between two syncs when sync.policy is interval.
  # Allowed: 1ms to 1m.
  interval: 100ms

storage:
  # The size of a segment file of the log.
  # Allowed: 64KiB to 1GiB.
  segment_bytes: 128MiB
  # How much is written to the log between two checkpoints. A start after a crash reads that much again.
  # Allowed: 1MiB to 1TiB.
  checkpoint_bytes: 32MiB
  # Bytes a second that may be copied to bring back the space of deleted messages.
  # Allowed: 64KiB to 1TiB, or 0: no limit.
  clean_rate: 64MiB
  # How many sealed segment files are held open for reading.
  # Allowed: 16 to 1048576.
  open_files: 256

amqp:
  # Where AMQP 0-9-1 is served.
  # Allowed: HOST:PORT, :PORT for all addresses, or "": off.
  listen: ":5672"
  # How many AMQP connections there may be. Further ones are closed at once.
  # Allowed: 1 to 1048576.
  connections: 10000
  # The largest frame, offered to clients when they connect.
  # Allowed: 4KiB to 16MiB.
  frame_max: 128KiB
  # The highest channel number on a connection, offered to clients when they connect.
  # Allowed: 1 to 65535.
  channel_max: 2047
  # The heartbeat interval suggested to clients. A connection of which nothing was heard for two intervals is
  # closed.
  # Allowed: 1s to 18h12m15s in steps of 1s, or 0: none.
  heartbeat: 1m
  # The largest body of a message that may be published with AMQP.
  # Allowed: 1KiB to 63MiB.
  message_max: 16MiB
  # How many bytes of a connection's published messages may wait to be stored. No more is read from the
  # connection before some are. A larger message is taken all the same.
  # Allowed: 64KiB to 64MiB.
  publish_buffer: 4MiB
  # How many bytes may wait to be sent on a connection. Nothing more is delivered to it before some are. A larger
  # message is delivered all the same.
  # Allowed: 64KiB to 64MiB.
  delivery_buffer: 1MiB
  # How many messages a channel that has set no prefetch may hold unacknowledged.
  # Allowed: 1 to 16777216.
  unacked_max: 262144
  # How long a new connection may take until it is open.
  # Allowed: 100ms to 10m.
  handshake_timeout: 10s
  # How long a client may take to receive the next 256 KiB. A slower one is cut off once it is silent.
  # Allowed: 100ms to 24h.
  write_timeout: 1m
  # How long a client may take to answer when its connection is closed by the broker.
  # Allowed: 10ms to 1h.
  close_timeout: 5s

kafka:
  # Where Kafka is served. Kafka clients do not log in in this version: whoever reaches this address may read and
  # write everything in the vhost /. That is why it is this machine only unless you say otherwise.
  # Allowed: HOST:PORT, :PORT for all addresses, or "": off; or NAME://HOST:PORT for each listener, separated by commas.
  listen: 127.0.0.1:9092
  # The address told to Kafka clients as the broker's. Set it when they reach the broker through a proxy or a
  # port mapping. Named listeners each have their own.
  # Allowed: HOST:PORT, or "": the address that the client has connected to; or NAME://HOST:PORT for each listener, separated by commas.
  advertise: ""
  # The broker's number in the Kafka protocol. In a cluster 0 is a number that the cluster chooses, and so is the
  # default; one that another node has is not used.
  # Allowed: 0 to 2147483647.
  node_id: 1
  # How many connections each Kafka listener may have. Further ones are closed at once.
  # Allowed: 1 to 1048576.
  connections: 10000
  # Whether a topic is made when a Kafka client that allows it asks for one that does not exist.
  # Allowed: true, false.
  auto_create_topics: true
  # How many partitions a topic gets that is made without saying how many.
  # Allowed: 1 to 10000.
  partitions: 1
  # The largest produce request. A connection that announces a larger one is closed.
  # Allowed: 64KiB to 1GiB.
  request_max: 100MiB
  # The largest request of any other kind.
  # Allowed: 64KiB to 1GiB.
  other_request_max: 4MiB
  # How many bytes of records one answer to a fetch may have, whatever the client asks for. One batch is always
  # given whole.
  # Allowed: 64KiB to 1GiB.
  response_max: 55MiB
  # The largest record batch of a topic that has no max.message.bytes of its own.
  # Allowed: 1KiB to 63MiB.
  message_max: "1048588B"
  # How many requests of one connection may be under way. No more are read before one is answered.
  # Allowed: 1 to 10000.
  in_flight: 1000
  # How many bytes of requests and answers a connection may have under way. No more is read from it before some
  # are answered. A larger request is held whole all the same.
  # Allowed: 256KiB to 1TiB.
  connection_memory: 128MiB
  # How much memory the requests that are being decoded may take, at the worst that they can claim, of all
  # connections together. Further ones wait.
  # Allowed: 16MiB to 1TiB.
  decoding_memory: 1GiB
  # How many fetch sessions are held, of all connections together. The oldest make room.
  # Allowed: 1 to 1048576.
  fetch_sessions: 1000
  # After how long without a request a connection is closed.
  # Allowed: 1s to 36500d, or 0: never.
  idle_timeout: 10m
  # After how long in the middle of a request, or with an answer that is not read, a connection is closed.
  # Allowed: 100ms to 24h.
  stall_timeout: 1m
  # How long an idempotent producer that writes nothing to a partition is remembered there. A batch that it sends
  # twice after that is stored twice.
  # Allowed: 1m to 36500d.
  producer_retention: 24h
  # How many recent batches of idempotent producers are kept in mind, so that one that comes twice is answered
  # without reading the log.
  # Allowed: 1 to 16777216.
  producer_batches: 16384

mqtt:
  # Where MQTT is served. If this key is not set and the port is taken, the broker warns and starts without MQTT.
  # Allowed: HOST:PORT, :PORT for all addresses, or "": off.
  listen: 127.0.0.1:1883
  # Which MQTT clients may connect without a user name; local means those on this machine. They may read and
  # write everything in the vhost /.
  # Allowed: none, local, all.
  anonymous: local
  # How many MQTT connections there may be. Further ones are closed at once.
  # Allowed: 1 to 1048576.
  connections: 10000
  # The partitions of a topic that an MQTT publish creates.
  # Allowed: 1 to 10000.
  partitions: 1
  # The largest packet that a client may send.
  # Allowed: 1KiB to 63MiB.
  packet_max: 16MiB
  # The receive maximum that clients of version 5 are told: how many of their publishes may be unacknowledged.
  # Allowed: 1 to 65535.
  receive_max: 1024
  # How many messages to a client may be unacknowledged, unless its receive maximum is lower.
  # Allowed: 1 to 4096.
  in_flight: 256
  # How many subscriptions a session may have.
  # Allowed: 1 to 20000.
  subscriptions_max: 10000
  # How many sessions the cluster may have, online and offline. Further persistent sessions are refused. An
  # offline one takes about 1 KiB of memory on each node.
  # Allowed: 1 to 1073741824.
  sessions_max: 2000000
  # How many retained messages the cluster may have. Retained publishes to further topics are refused. Each node
  # holds those up to 4 KiB in memory.
  # Allowed: 1 to 1073741824.
  retained_max: 1000000
  # Filters that nobody may subscribe to, like "#,+/#". They are compared as text, so other filters still match
  # the same topics.
  # Allowed: topic filters, separated by commas.
  denied_filters: ""
  # How many records of a partition a slow subscriber may be behind. It loses the QoS 0 messages that are further
  # back.
  # Allowed: 1 to 1073741824.
  qos0_backlog: 100000
  # How far back a slow or returning subscriber reads. It loses older messages of every QoS, which is counted and
  # logged.
  # Allowed: 1s to 36500d, or 0: as far as retention.
  backlog_time: 0s
  # How many stored bytes of a partition a subscriber may be behind. It loses the messages of every QoS that are
  # further back.
  # Allowed: 1MiB to 1024TiB, or 0: as far as retention.
  backlog_bytes: 0
  # How many records of a partition a subscriber may be behind, also those that its filters do not match. It
  # loses the messages of every QoS that are further back. 0 means as far as retention.
  # Allowed: 0 to 1073741824.
  backlog_records: 0
  # The keep alive that a client of version 5 is told to use if it asks for a longer one or for none.
  # Allowed: 1s to 18h12m15s in steps of 1s, or 0: no limit.
  keep_alive_max: 0s
  # The longest time that a session outlives its connection. It also applies to persistent sessions of version 3,
  # which name no time.
  # Allowed: 1s to 36500d in steps of 1s, or 0: no limit.
  session_expiry_max: 0s
  # How long a new connection may take to send CONNECT and authenticate.
  # Allowed: 100ms to 10m.
  connect_timeout: 10s
  # How long a client may take to receive the next 256 KiB. A slower one is cut off, unless it still meets its
  # keep alive.
  # Allowed: 100ms to 24h.
  write_timeout: 1m

websocket:
  # Where MQTT over WebSocket is served, like 127.0.0.1:8083. The keys of mqtt apply, except listen and
  # connections.
  # Allowed: HOST:PORT, :PORT for all addresses, or "": off.
  listen: ""
  # The web pages that may connect, besides those from localhost. With *, any page that a user opens can reach
  # the broker through that user's browser.
  # Allowed: origins like https://app.example.com, separated by commas, or *.
  origins: ""
  # How many WebSocket connections there may be. Further ones are closed at once.
  # Allowed: 1 to 1048576.
  connections: 10000

http:
  # Where /metrics, /healthz and /readyz are served, to everybody who reaches this address.
  # Allowed: HOST:PORT, :PORT for all addresses, or "": off.
  listen: 127.0.0.1:15672
  # Whether profiles of the process are served too, under /debug/pprof/.
  # Allowed: true, false.
  pprof: false
  # What 'polylog backup' and 'polylog queue' must know. With it, a client of http.listen can read and remove
  # every message. Empty: both are refused.
  # Allowed: any text.
  secret: ""

limits:
  # How many connections of all protocols there may be. Further ones are closed at once.
  # Allowed: 1 to 1048576.
  connections: 10000
  # The memory for all clients together. At three quarters, large messages wait their turn. It is also the
  # garbage collector's limit, unless GOMEMLIMIT is set.
  # Allowed: 64MiB to 1TiB, or 0: two thirds of the machine's or the container's memory.
  memory: 0
  # A client that holds memory which others wait for is disconnected if it moves less than 1 MiB in this time.
  # Allowed: 100ms to 24h.
  stall_timeout: 10s

queue:
  # Where a returned message goes: before those that have not been delivered yet (original), or behind all
  # (tail).
  # Allowed: original, tail.
  requeue: original

group:
  # The shortest session timeout that a member of a consumer group may ask for.
  # Allowed: 10ms to 24h.
  session_timeout_min: 6s
  # The longest one.
  # Allowed: 10ms to 30d.
  session_timeout_max: 30m
  # How long the first member of an empty consumer group waits for others before partitions are assigned.
  # Allowed: 0s to 1h.
  initial_delay: 3s
  # How many consumer groups may have members at a time, on each node.
  # Allowed: 1 to 16777216.
  groups_max: 100000
  # How many members a consumer group may have.
  # Allowed: 1 to 1048576.
  members_max: 10000
  # How many bytes of text a consumer group may keep with a committed offset.
  # Allowed: 1B to 64KiB.
  metadata_max: 4KiB
  # How long the committed offsets of a consumer group without members are kept.
  # Allowed: 1m to 36500d, or 0: for ever.
  offsets_retention: 7d

retention:
  # How long a topic without a retention.ms of its own keeps its records. AMQP queues keep theirs until they are
  # acknowledged.
  # Allowed: 1s to 36500d, or 0: for ever.
  time: 7d
  # How many bytes a partition of a topic without a retention.bytes of its own keeps.
  # Allowed: 1KiB to 1024TiB, or 0: no limit.
  bytes: 0
  # How long the last record of a key stays in a compacted topic without delete.retention.ms when its value is
  # null.
  # Allowed: 0s to 36500d.
  tombstones: 24h
  # How often it is looked what is to be removed.
  # Allowed: 100ms to 24h.
  interval: 5m

shutdown:
  # How long an orderly end waits for clients before it cuts them off. What was confirmed is safe in any case.
  # Allowed: 100ms to 1h.
  timeout: 30s

# The vhosts that AMQP clients may open. Kafka sees the one named /.
vhosts:
  - /

# Who may log in with AMQP: name; password or password_hash (bcrypt); vhosts, the list of those the user may
# open (["*"], the default: all); loopback_only, whether only from this machine (the default for guest, and for
# nobody else).
users:
  - name: guest
    password: guest
    vhosts: ["*"]
    loopback_only: true
