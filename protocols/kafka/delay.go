package kafka

import (
	"context"
	"errors"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/delay"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
)

// unknownOffset answers a batch with delayed records, which get their offsets when they are due.
const unknownOffset = -1

// appendDelayed stores one batch with delayed records, together with its producer's sequence.
func (c *call) appendDelayed(ctx context.Context, one []produced) (seq uint64) {
	p, s := &one[0], c.server
	inbox, err := exchange.CreateDelayInbox(ctx, s.opts.Store)
	if _, tooOld := errors.AsType[*exchange.ArgumentError](err); tooOld {
		err = batchErrorf(codeInvalidRecord, "%v", err)
	}
	if err != nil {
		p.fail(err)
		return 0
	}
	size := delay.SplitMax
	if p.batch.Codec() == record.None {
		size = p.batch.Len()
	}
	taken, _ := s.decode.take(4*int64(size), nil) // the records, and their envelopes
	defer s.decode.give(taken)
	defer func() { p.split = nil }()
	if p.split, err = delay.Split(p.batch, p.topic, p.out.Partition, inbox, s.opts.Now().UnixMilli()); err != nil {
		p.fail(err)
		return 0
	}
	return c.appendTogether(ctx, one)
}
