package partition

import (
	"context"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
)

// CountBehindOpen returns the number of messages within a range that nobody can read only because
// an open transaction lies before them. The records of open transactions are no messages yet. It
// reads nothing of a partition without an open transaction.
func CountBehindOpen(ctx context.Context, s *logstore.Store, sh logstore.Shard, r logstore.Range) (n int64, err error) {
	var buf logstore.Buffer
	for r.From = max(r.From, Held(s, sh)); err == nil && r.From < r.To; {
		err = s.Memory().Run(ctx, budget.Scratch, 1, func(memory *budget.Reservation) error {
			buf.Memory = memory
			chunk, more, err := s.ReadFrom(sh, r.From, memory.Restart(pieceBytes), &buf)
			if err != nil {
				return err
			}
			for _, b := range chunk.Batches {
				// A transaction that is aborted meanwhile is seen by one of the two questions.
				if b.Control() || b.Transactional() && isOpen(s, sh, b) {
					continue
				}
				if _, aborted := AbortedSince(s, sh, b); !aborted {
					n += liveWithin(s, sh, []logstore.Range{{From: b.BaseOffset(), To: b.LastOffset() + 1}}, r)
				}
			}
			if r.From = chunk.Next; !more {
				r.From = r.To
			}
			return nil
		})
	}
	return n, err
}
