// Package machine is the log's state machine. It holds each shard's bounds and deletions and the
// ordered key-value map, and applies transactions to them.
//
// The same transactions in the same order must produce the same State and Hash on every node. The
// package therefore uses no clock, randomness, disk, goroutine or lock, which e2e/tidy enforces.
// The behaviour of Check and Apply is part of the on-disk format, because recovery replays it.
//
// The package does not store records or encode entries. Package logstore validates and orders
// transactions, and guards the State with its lock. Its machine.go exports aliases for some of
// these types.
//
// Where to start:
//
//	ops.go                          conditions and operations
//	apply.go                        Check and Apply
//	state.go                        the State, its snapshots and its hash
//	shard.go, offsetset.go, kv.go   its parts, which are copied on write
//	offsetnode.go                   the tree of deleted offsets
//	assign.go, dispatch_config.go              dispatching offsets to consumers with credit
//	manifest.go                     the keys that track which records are in the bucket
package machine
