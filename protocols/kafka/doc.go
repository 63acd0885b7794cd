// Package kafka implements the Kafka protocol. It only translates requests and responses. The views
// implement topics, groups and producers.
//
// Guarantees:
//
//   - Every request version advertised by ApiVersions is supported (versions.go).
//   - A connection's requests take effect (order.go) and get their responses in order, however many
//     are in flight.
//   - A produce request is acknowledged once its records are as durable as the sync policy
//     requires.
//   - Memory per client is bounded (Limits), whatever it sends and however slowly it reads. The
//     server stops reading from a connection that reaches a limit.
//   - Any node of a cluster serves any partition. Once one node has acknowledged or returned data,
//     no other node reports it as unknown, out of order or out of range, even if that node lags.
//   - Requests are served only after authentication and authorization (login.go, rights.go,
//     review.go).
//   - A malformed request closes its connection and affects no other.
//
// The package does not convert to record formats older than v2. It does not modify batches, except
// to set the log append time in the header.
//
// Start with server.go, connection.go (the request pipeline) and call.go (one request). Each
// request type has a file named after its API key. fetchread.go reads records, and fetchsession.go
// implements fetch sessions. Cluster support is in brokers.go (leaders and coordinators),
// catchup.go and writes.go (requests that share a commit). errors.go maps the views' errors to
// Kafka error codes, and outages.go lists the codes that each request may return.
//
// Package wire contains the hand-written parts of the codec.
//
// # Reasons and limits
//
//   - When a queue or until-read topic grows, its groups' offsets are committed in the transaction
//     that adds the partition, which has room for 2,048 groups and 32,768 offsets. Any further
//     groups follow their auto.offset.reset.
//   - Clients retry FindCoordinator and a refused ShareFetch immediately, so an isolated node
//     delays those responses by 250 ms. While there is no majority, every OffsetForLeaderEpoch
//     response has the same delay.
//   - Every node answers OffsetFetch, after it has caught up, because librdkafka does not retry
//     OffsetFetch after NOT_COORDINATOR. An isolated node returns COORDINATOR_NOT_AVAILABLE to
//     clients other than librdkafka, so that they switch to another node.
//   - Only librdkafka's transactional producers see a stopped node. Other clients do not see a
//     stopped node in Metadata, because they would try to use it. Admin clients query every listed
//     broker for groups, and kafkajs may ask any of them for a coordinator.
//   - One large message can exceed a quota's rate, and so can the first request of each new
//     connection. Kafka allows longer bursts, because it measures over 11 seconds.
//   - In a share group, a poison record that crashes its consumer could use up the delivery
//     attempts of the other records in its batch. After half of its allowed deliveries, a record is
//     therefore sent in progressively smaller batches, and alone on the last attempt.
//   - The broker cannot tell a power loss from a killed process, so it starts a new leader epoch
//     after both. An unnecessary epoch costs each consumer one request.
//   - Adding partitions to a topic can change the leaders of its existing partitions, unless the
//     broker ids are exactly 1, 2 and 3. Keeping leaders both stable and balanced in other clusters
//     would require storing the assignments.
package kafka
