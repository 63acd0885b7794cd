package partition

import (
	"context"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
)

// Blocked counts the records from the beginning of a partition's oldest open transaction on.
type Blocked struct {
	Open     int64 // records of open transactions, which are not messages yet
	Messages int64 // messages that are unreadable only because an open transaction precedes them
	Hidden   int64 // markers and aborted records
}

// CountBlocked counts the blocked records within a range, up to the given reach. It reads nothing
// of a partition without an open transaction.
func CountBlocked(ctx context.Context, s *logstore.Store, sh logstore.Shard, r logstore.Range, reach Reach) (n Blocked, err error) {
	buf := logstore.Buffer{KeepDeleted: true, HeadersOnly: true, Before: r.To}
	r.From = max(r.From, Held(s, sh), s.Floor(sh)) // the local start offset never passes an open transaction
	for read := 0; err == nil && r.From < r.To && read < reach.bytes(); read += pieceBytes {
		err = s.Memory().Run(ctx, budget.Scratch, 1, func(memory *budget.Reservation) error {
			buf.Memory = memory
			chunk, more, err := s.ReadFrom(sh, r.From, memory.Restart(pieceBytes), &buf)
			if err != nil {
				return err
			}
			for _, b := range chunk.Batches {
				live := liveWithin(s, sh, []logstore.Range{{From: b.BaseOffset(), To: b.LastOffset() + 1}}, r)
				// A transaction that is aborted meanwhile is seen by one of the two checks.
				if !b.Control() && b.Transactional() && isOpen(s, sh, b) {
					n.Open += live
				} else if _, aborted := AbortedSince(s, sh, b); aborted || b.Control() {
					n.Hidden += live
				} else {
					n.Messages += live
				}
			}
			r.From = chunk.Next
			if !more {
				r.From = r.To
			}
			return nil
		})
	}
	return n, err
}
