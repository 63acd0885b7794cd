// Package publish turns the messages of all three protocols into appends to the log. It is the only
// way into a client's topic, so each rule for new messages stands here once: the choice of the
// key and the partition, length limits, deduplication, delays and schemas.
//
// It promises:
//
//   - A message for several topics is appended to all of them in one transaction.
//   - Each partition gets the messages of a Gathering in the order in which they were added.
//   - A Kafka producer's batch is stored without a copy, unless it must be split or rewritten.
//   - The messages that route.exchange makes of a batch are stored in the batch's transaction.
//     Those of a Kafka transaction are stored by its commit, and admitted when they are produced.
//
// It does not route (package exchange) or convert messages (package message). It owns one key:
//
//	delay/inbox   the shard of new delayed messages, see delayed.go and held.go
//
// Start with gathering.go and store.go for AMQP and MQTT, and with produce.go for Kafka.
package publish
