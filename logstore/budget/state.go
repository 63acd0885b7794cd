package budget

import "errors"

// ErrFull refuses a request that would add to the state while that is at its limit.
var ErrFull = errors.New("the broker has no memory for more queues, topics, bindings, subscriptions or groups; " +
	"remove some, or raise limits.memory")

// state is the memory that no account holds: queues, subscriptions, connections and all else that
// lasts. It is measured instead of counted, so nothing is forgotten and nothing has to be released.
type state struct {
	limit    int64    // 0: it has never been measured
	measured int64    // at the last garbage collection
	admitted [2]int64 // since then: before the last call of Measure, and after it
	peak     [2]int64 // of the accounts: between the last two calls of Measure, and since
	refusals int64
}

func (s *state) size() int64 { return s.measured + s.admitted[0] + s.admitted[1] }

// AdmitState returns ErrFull unless the state may grow by about so many bytes. The estimate counts
// until the next garbage collection has measured what was really added.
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

// Measure is called regularly with the limit of the state. live is the memory that was in use at
// the end of a garbage collection since the last call, or 0 if there was none.
func (b *Budget) Measure(live, limit int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := &b.state
	if live > 0 {
		// The accounts may have been at their peak during the collection. What was admitted since
		// the last call may have come after it.
		s.measured, s.admitted[0] = max(0, live-max(s.peak[0], s.peak[1])), 0
	}
	s.limit = limit
	s.admitted = [2]int64{s.admitted[0] + s.admitted[1], 0}
	s.peak = [2]int64{s.peak[1], b.total()}
	b.serve()
}

// stateExcess returns the part of the state that the accounts have to leave room for. A state at
// its limit takes half of the budget.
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
