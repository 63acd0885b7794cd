// Package producer tracks the IDs and sequence numbers of Kafka's idempotent producers.
//
// Guarantees:
//
//   - A batch is stored exactly once, because its sequence number is stored in the same log
//     transaction.
//   - No producer ID is issued twice, even after a restore from an older copy of the log.
//
// Keys (numbers are big-endian):
//
//	p/ids                             the next producer id, which never decreases
//	p/restored                        a time after all batches from before the last restore
//	p/s/<shard u64><producer id u64>  the producer's last batches in the shard
//
// Start with producer.go. Package transaction handles transactional producers.
//
// # Reasons and limits
//
//   - Producer ids have 16 digits, and fit in a JSON number without rounding until the year 2255.
//     An id can still be issued twice if, after a restore, the clock shows an earlier time than
//     when the id was first issued.
//   - After a failed batch, later batches get a retriable error. Kafka does not need that rule,
//     because a timed-out batch is already in the leader's log. In Polylog it may be missing, which
//     leaves a gap in the sequence numbers.
package producer
