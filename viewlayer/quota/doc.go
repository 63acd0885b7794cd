// Package quota keeps Kafka's client quotas, and tells connections of any protocol how long to
// wait.
//
// A quota never refuses anything. A connection charges its Meter for what it has done, and then
// pauses until that fits the rate. Each node measures by itself, as Kafka's brokers do.
//
// Its keys:
//
//	quota/e/<entity>  the rates of a user, a client id or a pair of them (entity.go)
//	quota/v           changes with every change of the other keys
//
// Start with meter.go. table.go stores the quotas.
package quota
