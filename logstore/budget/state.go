package budget

import "errors"

// ErrFull means that long-lived objects, such as queues and subscriptions, have reached their
// memory limit.
var ErrFull = errors.New("the broker has no memory for more queues, topics, bindings, subscriptions or groups; " +
	"remove some, or raise limits.memory")

// state is the long-lived memory outside the accounts, such as queues, subscriptions and
// connections. It is measured from the heap, so no allocation is missed and callers need not
// release anything.
type state struct {
	limit    int64    // 0 until the first call to Measure
	measured int64    // size at the last garbage collection
	admitted [2]int64 // unmeasured bytes admitted before and after the last Measure
	peak     [2]int64 // peak account usage in the previous and current Measure intervals
	refusals int64
}

func (s *state) size() int64 { return s.measured + s.admitted[0] + s.admitted[1] }

// AdmitState returns ErrFull if adding about this many bytes of long-lived memory would exceed the
// limit. The estimate counts until the next garbage collection has measured what was really added.
func (b *Budget) AdmitState(bytes int) error {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	s := &b.state
	if s.limit == 0 {
		return nil
	}
	if s.size()+int64(bytes) > s.limit {
		s.refusals++
		return ErrFull
	}
	s.admitted[1] += int64(bytes)
	return nil
}

// Measure updates the size and limit of long-lived memory, and must be called regularly. live is
// the heap in use after the latest garbage collection, or 0 if none has run since the last call.
func (b *Budget) Measure(live, limit int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := &b.state
	if live > 0 {
		// Subtract the accounts' peak, which may have coincided with the collection. Keep
		// admitted[1], because those bytes may have been allocated after the collection.
		s.measured, s.admitted[0] = max(0, live-max(s.peak[0], s.peak[1])), 0
	}
	s.limit = limit
	s.admitted = [2]int64{s.admitted[0] + s.admitted[1], 0}
	s.peak = [2]int64{s.peak[1], b.total()}
	b.serve()
}

// stateExcess returns how much long-lived memory counts against the accounts' budget. At its limit,
// that is half of the budget.
func (b *Budget) stateExcess() int64 {
	if b.state.limit == 0 {
		return 0
	}
	return max(0, b.state.measured-(b.state.limit-b.limit/2))
}

func (b *Budget) total() (bytes int64) {
	for _, n := range b.used {
		bytes += n
	}
	return bytes
}
