package amqpconn

import "time"

// A cluster node batches acknowledgements, because each commit is an entry of the replicated log
// that every node fsyncs, and no client waits for it (docs/internals/amqp.md#ack-batching).
const (
	// BatchAcksFor is how long an acknowledgement waits for others.
	BatchAcksFor = 10 * time.Millisecond
	// BatchedAcksMax is the number of acknowledgements that are committed without further waiting.
	BatchedAcksMax = 1024
)
