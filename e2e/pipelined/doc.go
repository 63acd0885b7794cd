// Package pipelined checks that a client's requests take effect in the order in which it has sent
// them, also when it does not wait for answers. It has tests only.
//
// A sequence of requests is played twice: once with a wait after each request, and once in a single
// write. Both plays must get the same answers and leave the same messages behind. `make test` draws
// the sequences, for one node and for three.
//
// The tests with Peers in their names run in the soak part peers. They play every pair of requests
// and some drawn sequences on RabbitMQ or Mosquitto too, and expect what Polylog gives. Each
// protocol's file lists the differences that are accepted. limits_test.go compares in the same way
// what the limits count, and how a client is refused. kafka_test.go stands by itself, and compares
// drawn pairs of requests with Kafka.
//
// The clients write frames themselves, because a library waits for answers. Start with
// sequence_test.go.
package pipelined
