// Package bench measures a broker through AMQP, Kafka, MQTT or STOMP. It works with Polylog and
// with other brokers, and implements all of `polylog bench` but `log`.
//
// A load has producers and consumers, each with its own connection. Every message carries its
// sender, its number and the time. A run reports the rate, the latencies of confirms and
// deliveries, and the processor time of broker and driver. Every confirmed message must arrive, and
// duplicates are counted.
//
// If the broker has several nodes, the clients are spread over them (nodes.go) and their processor
// times are added. lag.go measures how long after a confirm another node has the record.
//
// The driver uses only the broker's protocol. It bounds unconfirmed messages and prefetch as a
// careful client does, and removes its queues and topics after the run if the protocol can.
//
// Start reading at load.go (the parameters) and run.go (one round). broker.go has the interface
// that each protocol's file implements. compare.go alternates between two brokers.
// docs/reference/benchmarks.md explains the results.
package bench
