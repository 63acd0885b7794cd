// Package amqp implements RabbitMQ's dialect of AMQP 0-9-1. It only translates frames to calls on
// the views. Package exchange routes messages, and package queue dispatches and settles them.
//
// Guarantees:
//
//   - A message is confirmed once it is on disk in all its target queues. Each message gets one
//     confirm, and a channel's confirms are in ascending order.
//   - The publishes, acks and rejects of an AMQP transaction form one log transaction.
//   - A synchronous method sees the effects of everything sent earlier on its connection. Its
//     response implies that the channel's earlier acknowledgements are on disk, except for
//     basic.get.
//   - A delivery is recorded in the channel's ledger before it is sent, so its ack cannot arrive
//     too early. Closing a channel immediately requeues its unacknowledged messages.
//   - Without a quorum, requests that expect a response fail: publishes in confirm mode are nacked,
//     and synchronous methods close the connection. Acknowledgements and publishes without confirms
//     wait for the quorum to return.
//   - A client that sends invalid data, stalls mid-frame or stops reading affects only its own
//     connection, and uses bounded memory.
//
// docs/reference/compatibility.md lists unsupported features and differences from RabbitMQ.
//
// Each connection has these goroutines:
//
//	reader      (connection.go)  runs Handle: reads and handles frames, and owns the channels
//	writer      (package stream) writes the output that other goroutines have queued
//	publisher   (amqpconn)       commits published messages; publisher.go confirms them
//	settler     (amqpconn)       commits acknowledgements in batches; starts at the first one
//
// Deliveries run on the queues' goroutines (deliver.go). Other goroutines pass work to the reader
// with Post.
//
// The lock order is channel.out (a channel's output order), the ledger (delivery tags and credit),
// then the writer. The reader holds none of these locks while it calls a queue.
//
// Start with connection.go, then channel.go, publish.go and deliver.go. ending.go closes
// connections. Each AMQP class has a file, from class10_connection.go to class90_tx.go, and
// errors.go maps the views' errors to reply codes.
//
// # Reasons and limits
//
//   - Deliveries do not wait for a length limit. If a consumer grants credit before a drop-head
//     queue has been trimmed, it gets a message that would otherwise have been dropped.
package amqp
