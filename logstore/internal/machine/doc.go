// Package machine is the state machine of the log: the shards' bounds and deletions, the ordered
// keys, and what a transaction does to them.
//
// The same transactions in the same order give the same State on every node, with the same Hash.
// So nothing here uses a clock, randomness, a disk, a goroutine or a lock, and e2e/tidy checks
// that. What Check and Apply decide is a part of the log's format, because recovery repeats it.
//
// The package holds no records, and encodes no entries. Package logstore validates a transaction,
// gives it its place in the order, and guards the State with its lock. It also exports some of
// these types under aliases, which machine.go there lists.
//
// Where to start:
//
//	ops.go                          conditions and operations
//	apply.go                        Check and Apply
//	state.go                        the State, its snapshots and its hash
//	shard.go, offsetset.go, kv.go   its parts, which are copied on write
//	deal.go, desk.go                how a transaction deals offsets to standing requests
//	manifest.go                     the keys that tell which records are in the bucket
package machine
