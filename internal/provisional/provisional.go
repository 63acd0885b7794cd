// Package provisional decides when to take messages back from a slow or failed node before it
// expires.
//
// When the log assigns messages to a node, that claim is only a provisional claim, because the node
// may have failed. In each heartbeat, a node sends a Report of the provisional claims that it may
// have delivered. If it fails or lags, the other nodes revoke its remaining provisional claims.
//
// A healthy node delivers a provisional claim at once. If others might be revoking the provisional
// claim, the node first accepts it in a transaction (see Gate). Either the acceptance or the
// revocation then fails.
//
// A provisional claim is identified by its offset in the index topic, and a queue by its shard. The
// package has no clock and does no I/O. See docs/internals/queues.md#node-failures.
package provisional

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"
)

// StaleAfter is the age of a provisional claim, or the length of a stall, from which a node must
// accept the provisional claim in a transaction. It is also the lowest cluster.gone_after.
const StaleAfter = time.Second

// behindMax keeps a heartbeat under about 20 KiB. The queues with the oldest provisional claims are
// reported.
const behindMax = 1024

// Report is a node's promise. It has delivered no provisional claim from the offset Next on, and
// will not deliver those assigned at or before Cutoff unless it has accepted them in a transaction.
type Report struct {
	Next   int64 `json:"next"`
	Cutoff int64 `json:"cutoff"` // Unix ms
	// Behind replaces Next for the queues that have undelivered provisional claims below it.
	Behind map[uint64]int64 `json:"behind,omitempty"`
}

// IsZero reports whether the heartbeat had no report.
func (r Report) IsZero() bool { return r.Next == 0 && r.Cutoff == 0 }

// NextOf returns the offset from which the node has delivered no provisional claim of a queue.
func (r Report) NextOf(queue uint64) int64 {
	if next, ok := r.Behind[queue]; ok {
		return next
	}
	return r.Next
}

// Lowest returns the lowest NextOf of all queues.
func (r Report) Lowest() int64 {
	lowest := r.Next
	for _, next := range r.Behind {
		lowest = min(lowest, next)
	}
	return lowest
}

// Suspect is a member that has failed or lags, with its latest report.
type Suspect struct {
	Node  string
	Epoch uint64
	Report
	// HasFailed is true if its heartbeats have stopped. Provisional claims that were assigned after
	// Cutoff are then revoked too, although the node may have delivered some after its last heartbeat.
	HasFailed bool
}

// Gate enforces a node's reports. The zero value is ready for concurrent use. It compares wall
// clock times, because a monotonic clock stops while its machine is suspended.
type Gate struct {
	mu       sync.Mutex
	report   Report
	lastTick int64           // Unix ms
	pending  map[uint64]span // by queue: the provisional claims that have arrived and were not admitted

	stalls, recovered int64 // how many stalls were noticed, and how many Recover has covered
	staleBelow        int64 // provisional claims below this offset were assigned before the last stall ended
}

// span is a range of offsets, including both ends.
type span struct{ first, last int64 }

// Report returns the report for a heartbeat. isCutOff says that a majority may not receive it.
func (g *Gate) Report(now time.Time, isCutOff bool) Report {
	g.mu.Lock()
	defer g.mu.Unlock()
	cutoff, last := now.Add(-StaleAfter).UnixMilli(), g.report.Cutoff
	// A clock that was set back counts as a stall, or every provisional claim would look old until it
	// caught up.
	if isCutOff || last != 0 && max(cutoff-last, last-cutoff) >= StaleAfter.Milliseconds() {
		g.stalls++
		last = cutoff
	}
	g.report.Cutoff = max(cutoff, last)
	return Report{Next: g.report.Next, Cutoff: g.report.Cutoff, Behind: g.behind()}
}

func (g *Gate) behind() map[uint64]int64 {
	queues := slices.DeleteFunc(slices.Collect(maps.Keys(g.pending)), func(q uint64) bool { return g.pending[q].first >= g.report.Next })
	if len(queues) == 0 {
		return nil
	}
	slices.SortFunc(queues, func(a, b uint64) int { return cmp.Compare(g.pending[a].first, g.pending[b].first) })
	behind := map[uint64]int64{}
	for _, q := range queues[:min(len(queues), behindMax)] {
		behind[q] = g.pending[q].first
	}
	return behind
}

// Arrive notes a provisional claim before its queue can see it. Provisional claims arrive in the
// order of their offsets.
func (g *Gate) Arrive(queue uint64, offset int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.pending == nil {
		g.pending = map[uint64]span{}
	}
	first := offset
	if p, ok := g.pending[queue]; ok {
		first = p.first
	}
	g.pending[queue] = span{first, offset}
}

// Forget notes that transactions have accepted or returned a queue's provisional claims up to the
// offset last.
func (g *Gate) Forget(queue uint64, last int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.forget(queue, last)
}

func (g *Gate) forget(queue uint64, last int64) {
	if p, ok := g.pending[queue]; ok && p.last > last {
		g.pending[queue] = span{max(p.first, last+1), p.last}
	} else {
		delete(g.pending, queue)
	}
}

// Tick notes that the node is running. A gap of StaleAfter between two calls counts as a stall.
func (g *Gate) Tick(now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.tick(now)
}

func (g *Gate) tick(now time.Time) {
	if g.lastTick != 0 && now.UnixMilli()-g.lastTick >= StaleAfter.Milliseconds() {
		g.stalls++
	}
	g.lastTick = now.UnixMilli()
}

// Admit reports whether a queue's provisional claims from the offset first to last may be delivered
// without a transaction. assignedAt is the earliest of their times, in Unix ms.
func (g *Gate) Admit(now time.Time, queue uint64, first, last, assignedAt int64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.tick(now)
	isOld := assignedAt <= max(g.report.Cutoff, now.Add(-StaleAfter).UnixMilli())
	if isOld || g.stalls != g.recovered || first < g.staleBelow {
		return false
	}
	g.report.Next = max(g.report.Next, last+1)
	g.forget(queue, last)
	return true
}

// Recover is called before a round trip through the replicated log. If that succeeds, the caller
// passes the index topic's next offset to done. Earlier stalls do not affect provisional claims
// from there on.
func (g *Gate) Recover() (done func(next int64)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	stalls := g.stalls
	return func(next int64) {
		g.mu.Lock()
		defer g.mu.Unlock()
		if stalls > g.recovered {
			g.recovered, g.staleBelow = stalls, max(g.staleBelow, next)
		}
	}
}
