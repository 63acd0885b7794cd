// Package schedule decides how and when a cluster node claims the messages of a queue.
//
// It has no clock, lock, goroutine or access to the log. Package queue reads the inputs, asks for a
// decision, and commits the result. A wrong decision can hurt latency or fairness but cannot lose a
// message, because transaction conditions decide who holds a message.
//
//	modes.go   which mechanisms a queue's rules allow
//	onappend.go  whether the node takes messages, or asks the log to dispatch them
//	ring.go    whose turn it is to take
//	race.go    how long a node pauses when nodes take without turns
//	pace.go    how many messages to claim beyond a consumer's credit
//	jobs.go    the same for workers with a prefetch of 1, by the length of their jobs
//
// The file dispatch.go in package queue explains how these decisions fit together.
package schedule
