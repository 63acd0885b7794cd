// Package delay keeps delayed messages until they are due, and then stores them in their queues.
//
// It promises:
//
//   - No message is released before its due time, by the clock of the node that releases it.
//   - A message is released once, across crashes and with several schedulers at work.
//   - A message overtakes no earlier one that is due at the same time or sooner, unless an import
//     has held that one.
//   - Waiting messages are only in the log. Memory grows with the buckets, about 1,000 at most.
//
// Publishers append envelopes to one shard, the inbox (publish.FindInbox). An envelope is
// a record whose timestamp is its due time. The Scheduler sorts envelopes into the buckets of a
// hierarchical timing wheel, and each bucket is a shard.
//
// The keys it owns, with numbers as big-endian uint64:
//
//	delay/bucket/<first tick>  the bucket's shard
//	delay/clock                the tick of the last step, and the count of steps
//	delay/held/<topic id>      the shard of the records that wait for the end of an import
//
// Start with scheduler.go. step.go is one transaction, wheel.go the arithmetic of buckets,
// produced.go the envelopes of Kafka's records, and held.go the wait for an import.
package delay
