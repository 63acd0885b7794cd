// Package bench benchmarks Polylog or another broker over AMQP, Kafka, MQTT or STOMP. It implements
// every `polylog bench` subcommand except `log`.
//
// Each producer and consumer has its own connection, and each message carries its sender, sequence
// number and timestamp. A run reports throughput, confirm and delivery latency, and the CPU time of
// the broker and the load generator. Every confirmed message must arrive, and duplicates are
// counted.
//
// In a cluster, clients are spread across the nodes (nodes.go), and the nodes' CPU times are
// summed. lag.go measures the time from a confirm until another node has the record.
//
// The load generator uses only the broker's protocol. It limits unconfirmed messages and prefetch
// like a well-behaved client, and deletes its queues and topics afterwards if the protocol allows.
//
// Start reading at load.go (the parameters) and run.go (one round). broker.go has the interface
// that each protocol's file implements. compare.go alternates between two brokers.
// docs/reference/benchmarks.md explains the results.
package bench
