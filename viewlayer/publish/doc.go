// Package publish appends messages from all protocols to the log. It is the only write path into
// client topics, so it applies the rules for new messages in one place: key and partition
// selection, length limits, deduplication, delays and schema validation.
//
// Guarantees:
//
//   - A message for several topics is appended to all of them in one transaction.
//   - A WriteBatch collects messages for one transaction. Each partition gets them in the order in
//     which they were added.
//   - A Kafka producer's batch is stored without a copy, unless it must be split or rewritten.
//   - If a topic's route.exchange setting routes copies of a batch's messages, they are stored
//     atomically with the batch. In a Kafka transaction, the copies are checked against limits when
//     they are produced, and stored at commit.
//
// It does not route (package exchange) or convert messages (package message). It owns one key:
//
//	delay/inbox   the shard of new delayed messages, see delayed.go and held.go
//
// Start with write_batch.go and store.go for AMQP and MQTT, and with produce.go for Kafka.
//
// # Reasons and limits
//
//   - If a direct topic's commit fails because the pack's round is closed or the topic has changed,
//     it is retried with the original batches. A commit with an unknown outcome is not retried this
//     way, because its remote references may have been committed.
//   - Messages of tier.direct_min or more are uploaded even if that slows their producer down. An
//     unsaturated log would always be faster, but the operator has chosen to keep such large
//     messages out of it.
//   - An MQTT publish waits at most a quarter of the keep-alive interval for its upload, because
//     the connection cannot read a PINGREQ meanwhile.
package publish
