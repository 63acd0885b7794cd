package logstore

import "context"

// A message for a thousand queues is a thousand appends, and takes the ordering goroutine as long
// as a thousand small transactions. Once it is in the order, nothing can overtake it. So wide
// transactions wait for each other before they are ordered, and all others pass them there.

const (
	// wideAppends is the number of appends from which a transaction is wide.
	wideAppends = 64
	// wideWindow bounds the appends of the wide transactions that are on their way. Applying so
	// many takes about 10 ms, which is enough to keep the log busy during a sync or a round trip.
	wideWindow = 16 << 10
)

// enterWide waits until a transaction may go on, in the order of arrival. It returns the weight
// that the caller releases in Store.wide after the outcome, which is 0 unless the transaction is
// wide. A transaction that is wider than the window goes alone.
func (s *Store) enterWide(ctx context.Context, t *Txn) (weight int64, err error) {
	// Consumers must not wait behind a flood. A patient transaction would keep its weight through an
	// outage, and the others would wait for it instead of being refused.
	if len(t.Do) < wideAppends || t.MakesRoom || t.Patient {
		return 0, nil
	}
	appends := t.batches()
	if appends < wideAppends {
		return 0, nil
	}
	weight = int64(min(appends, wideWindow))
	return weight, s.wide.Acquire(ctx, weight)
}
