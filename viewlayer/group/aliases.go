package group

import "github.com/polylog-broker/polylog/viewlayer/producer"

// These are the earlier names of what package producer has.
type (
	Producers               = producer.Producers
	Producer                = producer.Producer
	Batch                   = producer.Batch
	Decision                = producer.Decision
	Duplicate               = producer.Duplicate
	OutOfOrderSequenceError = producer.OutOfOrderSequenceError
	InvalidEpochError       = producer.InvalidEpochError
)

// ProducerOptions is the earlier name of producer.Options.
type ProducerOptions producer.Options

// NewProducers is the earlier name of producer.New.
func NewProducers(opts ProducerOptions) (*Producers, error) {
	return producer.New(producer.Options(opts))
}

// SequenceAfter is the earlier name of producer.SequenceAfter.
func SequenceAfter(a, b int32) bool { return producer.SequenceAfter(a, b) }
