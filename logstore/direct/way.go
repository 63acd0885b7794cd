// Package direct decides which writes to direct topics wait for an upload
// (docs/internals/direct.md).
//
// Writes of large messages always wait. Any other write waits only if two conditions hold. First,
// waiting must not slow the producer down. Second, the write is large, the node's direct topics are
// busy, or the replicated log is slow. The package uses no clock or lock. Start with node.go.
package direct

// Way says how bytes for a direct topic were stored: in a pack, or through the log for a reason.
type Way uint8

const (
	Uploaded   Way = iota
	Quiet          // the node's direct topics get too few bytes
	Small          // the batch is not worth a remote reference
	Throttling     // waiting for uploads would slow the producer, or the node is checking that
	Mixed          // the confirms of other topics would wait too
	Copied         // the broker splits or rewrites the batch
	Refused        // the bucket fails or is slow, or the node may not upload
	ways
)

var names = [ways]string{"direct", "quiet_node", "small_batches", "producer_pace", "mixed_topics", "rewritten", "bucket"}

// String returns the name that the metrics and the API use.
func (w Way) String() string { return names[w] }

// Tally counts the bytes stored in each Way.
type Tally [ways]int64
