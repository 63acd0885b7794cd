package cluster

import "time"

// A sender has chunks in flight at any load, and higher load makes them larger. Its busy time is
// therefore weighted by how full the chunks are (docs/internals/gateway.md#busy-time).

// busyChunks is the minimum number of full chunks in flight that counts as 100% load. Fewer do not
// keep all nodes busy, and a single chunk of chunkMax bytes must not trigger the alert.
const busyChunks = 6

// saturation adds up a sender's time, weighted by its load. The sender's lock guards it.
type saturation struct {
	since time.Time
	load  float64 // load at the last update
	total time.Duration
}

// noteSaturation adds the time since the last call to the total, and records the current load. The
// sender calls it after sending as much as its windows allow.
func (o *sender) noteSaturation(now time.Time) {
	s := &o.saturation
	s.total += time.Duration(s.load * float64(now.Sub(s.since)))
	s.since, s.load = now, o.load()
}

// load returns the sender's utilization, from 0 to 1. The result is 1 while a window holds back a
// large chunk. Waiting small chunks do not count, because they wait on purpose to share a sync.
func (o *sender) load() float64 {
	if o.quick.bytes >= smallBytes || o.bulk.bytes >= smallBytes {
		return 1
	}
	chunks := max(len(o.inFlight)+len(o.bodies.shipments), busyChunks)
	return min(1, float64(o.flightBytes+o.bodies.bytes)/float64(chunks*chunkBytes))
}

// saturatedFor returns the total load-weighted time.
func (o *sender) saturatedFor() time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.saturation.total
}
