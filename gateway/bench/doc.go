// Package bench measures a broker through AMQP, Kafka or MQTT. It works with Polylog and with other
// brokers, and implements `polylog bench amqp`, `amqp10`, `kafka`, `mqtt` and `lag`.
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
// that amqp.go, kafka.go and mqtt.go implement. compare.go alternates between two brokers.
// docs/reference/benchmarks.md explains the results.
package bench
