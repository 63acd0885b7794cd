package kafka

import (
	"context"
	"errors"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/delay"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
)

// unknownOffset answers a batch that was split, because its records have no consecutive offsets.
const unknownOffset = -1

// appendSplit stores one batch in parts, together with its producer's sequence. The sequence stays
// with the named partition, so a repeated batch is still recognized.
func (c *call) appendSplit(ctx context.Context, one []produced) (seq uint64) {
	p, s := &one[0], c.server
	var inbox logstore.Shard
	var err error
	if p.delayed {
		inbox, err = exchange.CreateDelayInbox(ctx, s.opts.Store)
	}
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
	// withScratch could deadlock here, because measuring a limited queue takes scratch memory too.
	taken, _ := s.decode.take(4*int64(size), nil) // the records, and their envelopes
	defer s.decode.give(taken)
	defer func() { p.split = nil }()
	if p.split, err = delay.Split(p.batch, p.topic, p.out.Partition, inbox, s.opts.Now().UnixMilli()); err != nil {
		p.fail(err)
		return 0
	}
	return c.appendTogether(ctx, one)
}
