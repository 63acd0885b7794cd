package amqpconn

import "time"

// A node of a cluster gathers acknowledgements. Each commit is an entry of the replicated log that
// every node syncs, and no client waits for it (docs/internals/amqp.md#ack-batching).
const (
	// GatherAcksFor is how long an acknowledgement waits for others.
	GatherAcksFor = 10 * time.Millisecond
	// GatheredAcksMax is the number of acknowledgements that are committed without further waiting.
	GatheredAcksMax = 1024
)
