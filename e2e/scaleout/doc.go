// Package scaleout measures how much three, six and nine nodes carry, with plain and with direct
// topics. Each node has a network namespace, and may send 8 Mbit/s to clients, nodes and a mock of
// S3 together. So the links limit the rate, and one machine can stand for nine.
//
//	make scale-out
//	make scale-out ARGS='-run /kafka/9/direct -load 1m -set tier.keep=30s'
//
// The loads are kafka, queues and small. The last has small commits on three unthrottled nodes.
// A run fails if a confirmed message is not read, and never for its rate.
package scaleout
