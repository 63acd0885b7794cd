package stream

import (
	"context"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Readable returns the offsets of each partition that a consumer can read now.
func Readable(s *logstore.Store, t *topic.Topic) (all []logstore.Range, err error) {
	all = make([]logstore.Range, len(t.Shards))
	for i, sh := range t.Shards {
		if all[i].From, all[i].To, err = partition.Bounds(s, sh); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// Scan visits the messages within a readable range of one partition, until visit returns false. It
// returns the first offset that it has not examined. A message is valid only during its visit, and
// the visit must not block.
func Scan(ctx context.Context, s *logstore.Store, t *topic.Topic, part int, within logstore.Range, visit func(*Message) bool) (resume int64, err error) {
	r := partition.Reader{Before: within.To}
	var m Message
	goOn := true
	visitPiece := func(memory *budget.Reservation) error {
		r.Memory = memory
		if more, err := r.Load(s, t.Shards[part], within.From, memory.Restart(readBytes)); err != nil {
			return err
		} else if !more {
			within.From = within.To
			return nil
		}
		for r.NextBatch(true) {
			for r.Next() {
				within.From = min(r.Offset()+1, within.To)
				if r.Offset() >= within.To {
					return nil
				}
				m = Message{r.Record(), r.Timestamp(), r.Offset(), int32(part)}
				if goOn = visit(&m); !goOn {
					return nil
				}
			}
		}
		if r.Err() == nil {
			within.From = min(r.Resume(), within.To)
		}
		return r.Err()
	}
	for err == nil && goOn && within.From < within.To {
		if err = ctx.Err(); err == nil {
			err = s.Memory().Run(ctx, budget.Scratch, 1, visitPiece)
		}
	}
	return within.From, err
}
