// Package queueinfo defines an AMQP 0-9-1 extension for asking whether a queue is a stream. Links
// between two Polylog brokers use it (docs/internals/links.md#remote-streams), so its strings and
// JSON fields must not change.
package queueinfo

const (
	// Property is the server property that announces the extension.
	Property = "polylog_queue_info"
	// Argument is an argument of a passive queue.declare. The queue.declare-ok then has a Response
	// as JSON in place of the queue's name.
	Argument = "x-polylog-queue-info"
)

// Response describes a queue, stream or topic to a link.
type Response struct {
	IsStream   bool `json:"stream"` // a consumer without arguments removes no messages
	Partitions int  `json:"partitions"`
}
