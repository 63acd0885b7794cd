// Package stomp implements STOMP 1.0, 1.1 and 1.2 with RabbitMQ's destinations. It treats STOMP
// messages as AMQP 0-9-1 messages, and leaves their semantics to the views. Package amqpconn
// provides the publisher, ledger, settler, transactions, permissions, quotas and memory accounting.
//
// Guarantees:
//
//   - A RECEIPT means that its frame and all earlier frames are on disk, except those that already
//     got an ERROR. A transaction's frames take effect at COMMIT, in one log transaction.
//   - A subscriber receives, in order, every unexpired message confirmed after its subscription's
//     RECEIPT. If that is not possible, it gets an ERROR.
//   - A slow subscriber does not block other clients, and uses bounded memory.
//   - Revoking a permission closes the connection, because a STOMP server cannot cancel a single
//     subscription.
//   - A message's headers cannot terminate a frame or override the frame's own headers.
//
// The reader goroutine, which runs Handle, owns the connection. Deliveries run on the queues'
// goroutines (deliver.go), and the publisher's goroutine writes receipts for messages
// (receipts.go). The lock order is connection.writing, a ledger, then the writer.
//
// Start with connection.go, then send.go and subscribe.go. feed.go lets plain subscribers share a
// stream, headers.go maps headers to properties and back, and errors.go maps errors to ERROR
// frames.
//
// # Reasons and limits
//
//   - Each subscription tracks its unacknowledged deliveries in its own ledger, because acks in
//     client mode are cumulative per subscription. The log, however, records the whole connection
//     as the holder of those messages. A COMMIT can therefore settle messages from several
//     subscriptions in one log transaction.
package stomp
