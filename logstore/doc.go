// Package logstore is the storage engine: one segmented log that holds shards of record batches and
// an ordered key-value map. Atomic transactions change both, in one total order.
//
// Guarantees:
//
//   - A transaction is applied completely or not at all. Its conditions are checked at its position
//     in the order.
//   - A Durable commit survives a killed process, and with SyncAlways also a power loss.
//   - Records are readable once they are as durable as the sync policy requires. An Unsynced read
//     sees those of Lazy and Early transactions, such as transient messages, before the fsync.
//     Records are read in offset order, and never after being deleted.
//   - The same transactions in the same order lead to the same state (Hash), whether the store
//     orders them itself or follows a replicated log (Sequencer).
//   - Every record that has not been deleted is in a local segment, or in a bucket object to which
//     the log holds a reference (a manifest entry or a remote reference).
//   - Corruption on disk is either repaired without loss or reported with its file and position.
//
// The package has no concept of topics, queues or consumer groups. The view layer builds them from
// shards and keys.
//
// Where to start:
//
//	txn.go                    the operations and conditions
//	internal/machine          their effect on the state, as a pure function
//	local.go, writer.go       ordering and writing
//	writer_sync.go            sharing fsyncs
//	follow.go, stage.go       following a replicated log
//	assign.go                 dispatching offsets to consumers with credit
//	locate.go, read.go        reading
//	recover.go                crash recovery
//	clean.go, free_space.go         reclaiming disk space, and the disk alarm
//	scrub.go, heal.go         finding and repairing corruption
//	snapshot.go, restore.go   copying a store
//	offload.go, manifest.go   offloading records to a bucket
//	local_start.go, remote.go      dropping their local copies, and reading them back
//	pack.go, remoteref.go          writing records straight to the bucket, and reading those
//
// docs/internals/log-format.md describes the files. The packages segment and record encode them,
// and vfs is the file system.
//
// # Reasons and limits
//
//   - When the cleaner rewrites a partly dead batch, it can remove the dead records, which is
//     called thinning. It thins a batch if at least a quarter of its offsets or bytes are dead.
//     Below that threshold, it still thins a compressed batch if the result is smaller, so that
//     fetches need not recompress it.
//   - Cluster nodes do not use incremental writeback (writeback.go). They fsync their local log
//     only for checkpoints, so confirm latency would not improve.
//   - A publisher has a one in four billion chance of guessing a segment's salt. If the segment's
//     header is corrupt, recovery derives the salt from two adjacent entries. It therefore cannot
//     recognize a lone valid entry in such a file.
//   - Disk space is freed gradually. On a file system mounted with discard, every freed block
//     delays the log's fsyncs. The cleaner therefore renames a dead segment to a spare file, and
//     truncates it 2 MiB at a time.
//   - On Linux, large files are written back incrementally, because one large fsync would delay
//     every confirm. Each file is still fsynced only once, at the end. An fsync per piece could
//     make the cleaner fall behind publishers.
//   - The transaction that creates a shard also names it. With two transactions, a crash could
//     leave an unnamed shard, and concurrent callers could create two shards for one name.
package logstore
