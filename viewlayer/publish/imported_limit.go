package publish

import (
	"fmt"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// When a topic is copied back to Kafka, one record that is too large for Kafka would block all
// later records. The topic's max.message.bytes therefore applies to publishers of every protocol.
// Messages without a publisher are exempt, because rejecting them would lose them
// (docs/internals/kafka-rollback.md).

// offsetHeaderBytes is the size of the offset header that a copy to Kafka may add.
const offsetHeaderBytes = 40

// copyBackSizeError wraps a *message.TooLargeError, which every protocol maps to its code.
type copyBackSizeError struct {
	message.TooLargeError
	topic string
}

func (e *copyBackSizeError) Unwrap() error { return &e.TooLargeError }

func (e *copyBackSizeError) Error() string {
	return fmt.Sprintf("topic '%s' flows back to Kafka, where this batch would be too large at %d bytes; its max.message.bytes is %d", e.topic, e.Bytes, e.Max)
}

// checkCopyBackSize returns an error if a batch of this size is too large to copy back to Kafka.
// The import copies only non-default limits, so a topic without one gets Kafka's default here, not
// this node's.
func checkCopyBackSize(t *topic.Topic, batchBytes int) error {
	if !t.WasImported() {
		return nil
	}
	most := t.MaxMessageBytes(topic.StandardDefaults)
	if int64(batchBytes) <= most || !t.HasWayBack() {
		return nil
	}
	return &copyBackSizeError{message.TooLargeError{Bytes: batchBytes, Max: int(most)}, t.Name}
}

// checkCopyBackSizes calls checkCopyBackSize on each topic for a single record of this size.
func (g *WriteBatch) checkCopyBackSizes(recordBytes int, to ...*topic.Topic) error {
	for i := 0; i < len(to) && !g.Holds; i++ {
		if err := checkCopyBackSize(to[i], record.HeaderSize+recordBytes+offsetHeaderBytes); err != nil {
			return err
		}
	}
	return nil
}

// checkCopyBackSize checks that the batch can be copied back to Kafka. Only a single-record batch
// needs room for the offset header, because larger batches can be split.
func (p *Produced) checkCopyBackSize() error {
	if !p.Topic.WasImported() {
		return nil
	}
	if p.Batch.Count() == 1 {
		return checkCopyBackSize(p.Topic, p.Batch.Len()+offsetHeaderBytes)
	}
	return checkCopyBackSize(p.Topic, p.Batch.Len())
}
