package logstore

import "context"

// A wide transaction has many appends, such as a message routed to a thousand queues. It takes as
// long to apply as a thousand small transactions, and cannot be overtaken once ordered. Wide
// transactions therefore queue on a semaphore before ordering, which all others bypass.

const (
	// wideAppends is the number of appends from which a transaction is wide.
	wideAppends = 64
	// wideWindow bounds the appends of the wide transactions in flight. Applying this many takes
	// about 10 ms, which is enough to keep the log busy during a sync or a round trip.
	wideWindow = 16 << 10
)

// enterWide admits wide transactions in FIFO order. The caller must release the returned weight
// from Store.wide after the commit. The weight is 0 for other transactions. A transaction that
// exceeds the window runs alone.
func (s *Store) enterWide(ctx context.Context, t *Txn) (weight int64, err error) {
	// FreesSpace is exempt so that consumers do not queue behind publishers. Patient is exempt
	// because it would hold the semaphore during an outage, making others block instead of fail.
	if len(t.Do) < wideAppends || t.FreesSpace || t.Patient {
		return 0, nil
	}
	appends := t.batches()
	if appends < wideAppends {
		return 0, nil
	}
	weight = int64(min(appends, wideWindow))
	return weight, s.wide.Acquire(ctx, weight)
}
