package exchange

import (
	"context"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Deprecated: Use publish.Gathering.
type Gathering = publish.Gathering

// Deprecated: Use publish.Gate.
type Gate = publish.Gate

// Deprecated: Use publish.Admission.
type Admission = publish.Admission

// Deprecated: Use publish.FullError.
type FullError = publish.FullError

// Deprecated: Use publish.OverflowError.
type OverflowError = publish.OverflowError

// Deprecated: Use publish.GatheringMax.
const GatheringMax = publish.GatheringMax

// Deprecated: Use publish.AdmitBatch.
func AdmitBatch(ctx context.Context, gate Gate, queue *topic.Topic, b record.Batch) (Admission, error) {
	return publish.AdmitBatch(ctx, gate, queue, b)
}

// Deprecated: publish.Gathering.Store retries automatically.
func IsIDRace(err error) bool { return publish.IsIDRace(err) }
