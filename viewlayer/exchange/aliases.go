package exchange

import (
	"context"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// These types are defined and described in package publish.
type (
	Gathering     = publish.Gathering
	Gate          = publish.Gate
	Admission     = publish.Admission
	FullError     = publish.FullError
	OverflowError = publish.OverflowError
)

// GatheringMax is publish.GatheringMax.
const GatheringMax = publish.GatheringMax

// AdmitBatch calls publish.AdmitBatch.
func AdmitBatch(ctx context.Context, gate Gate, queue *topic.Topic, b record.Batch) (Admission, error) {
	return publish.AdmitBatch(ctx, gate, queue, b)
}

// IsIDRace calls publish.IsIDRace.
func IsIDRace(err error) bool { return publish.IsIDRace(err) }
