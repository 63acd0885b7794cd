// Package scaleout measures how much three, six and nine nodes carry, with plain and with direct
// topics. Each node has a network namespace, and may send 8 Mbit/s to clients, nodes and a mock of
// S3 together. So the links limit the rate, and one machine can stand for nine.
//
//	make scale-out
//	make scale-out ARGS='-run /kafka/9/direct -load 1m -runs 1 -set tier.keep=30s'
//
// The loads kafka and queues have large messages, and modest has 36 producers with messages of
// 1 KiB. Two loads use three unthrottled nodes: small has small commits, and paced has producers
// with a steady rate. All figures but those of small are medians of three runs.
// A run fails if a confirmed message is not read, and never for its rate.
package scaleout
