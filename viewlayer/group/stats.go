package group

import "sync/atomic"

// Stats holds a Coordinator's statistics: current gauges, and counters since it was opened.
type Stats struct {
	Groups             int64 // groups in memory: with members, or waiting for some
	Generations        int64 // generations started, including empty ones
	MembersLost        int64 // members that timed out, or were too late to join or sync
	BookmarksMoved     int64 // offsets changed by commits
	BookmarksForgotten int64 // offsets that sweeps deleted, for deleted topics and unused groups
}

type counters struct {
	generations, membersLost, bookmarksMoved, bookmarksForgotten atomic.Int64
}

// Stats returns the coordinator's statistics.
func (c *Coordinator) Stats() Stats {
	c.mu.Lock()
	groups := len(c.groups)
	c.mu.Unlock()
	return Stats{int64(groups), c.counters.generations.Load(), c.counters.membersLost.Load(), c.counters.bookmarksMoved.Load(), c.counters.bookmarksForgotten.Load()}
}
