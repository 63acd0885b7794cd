package topic

import (
	"maps"
	"sync"
)

// returnTally counts how often a queue's messages were requeued, by reason. Package queue defines
// the reasons.
type returnTally struct {
	mu       sync.Mutex
	byReason map[string]int64
}

// CountReturns counts n deliveries that were requeued to the topic's queue on this node.
func (t *Topic) CountReturns(reason string, n int64) {
	v := t.versions
	if v == nil || n <= 0 {
		return
	}
	if v.returns.Load() == nil { // most topics never need this tally
		v.returns.CompareAndSwap(nil, &returnTally{byReason: map[string]int64{}})
	}
	tally := v.returns.Load()
	tally.mu.Lock()
	defer tally.mu.Unlock()
	tally.byReason[reason] += n
}

// Returns returns what CountReturns has counted for all versions of the topic, by reason.
func (t *Topic) Returns() map[string]int64 {
	if t.versions == nil || t.versions.returns.Load() == nil {
		return nil
	}
	tally := t.versions.returns.Load()
	tally.mu.Lock()
	defer tally.mu.Unlock()
	return maps.Clone(tally.byReason)
}
