package logstore

import (
	"time"

	"github.com/polylog-broker/polylog/logstore/timing"
)

// Times says how long the log's work has taken since the store was opened.
type Times struct {
	Ordering time.Duration // checking and applying transactions, without waits for the writer
	Writing  time.Duration // time spent in write calls
	// Syncing counts only the syncs of large groups. Small groups keep the disk syncing at any load,
	// because more transactions then share each sync. See docs/internals/gateway.md#busy-time.
	Syncing time.Duration
	Syncs   timing.Counts // sync latencies of all groups
}

type times struct {
	ordering, writing, syncing timing.Total
	syncs                      timing.Histogram
}

// Times returns how long the log's work has taken.
func (s *Store) Times() Times {
	t := &s.stats.times
	return Times{t.ordering.Load(), t.writing.Load(), t.syncing.Load(), t.syncs.Counts()}
}
