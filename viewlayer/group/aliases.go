package group

import "github.com/polylog-broker/polylog/viewlayer/producer"

// Deprecated: Use producer.Producers.
type Producers = producer.Producers

// Deprecated: Use producer.Producer.
type Producer = producer.Producer

// Deprecated: Use producer.Batch.
type Batch = producer.Batch

// Deprecated: Use producer.Decision.
type Decision = producer.Decision

// Deprecated: Use producer.Duplicate.
type Duplicate = producer.Duplicate

// Deprecated: Use producer.OutOfOrderSequenceError.
type OutOfOrderSequenceError = producer.OutOfOrderSequenceError

// Deprecated: Use producer.InvalidEpochError.
type InvalidEpochError = producer.InvalidEpochError

// Deprecated: Use producer.Options.
type ProducerOptions producer.Options

// Deprecated: Use producer.New.
func NewProducers(opts ProducerOptions) (*Producers, error) {
	return producer.New(producer.Options(opts))
}

// Deprecated: Use producer.SequenceAfter.
func SequenceAfter(a, b int32) bool { return producer.SequenceAfter(a, b) }
