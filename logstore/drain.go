package logstore

import "time"

// steadyRounds is how many cleaning rounds must see deletions in a segment before it counts as
// draining. A single large deletion does not predict more.
const steadyRounds = 3

// drain tracks a segment's current series of deletions, which ends after a pause of settleTime.
// Lagging consumers empty segments in order, so rewriting a draining segment would be wasted.
type drain struct {
	began, last time.Time
	from        uint64 // live offsets at the start of the series
	rounds      int
}

// note records a cleaning round that saw deletions. live is the offset count before those
// deletions.
func (d *drain) note(live uint64, now time.Time) {
	if now.Sub(d.last) >= settleTime {
		*d = drain{began: now, from: live}
	}
	d.last = now
	d.rounds++
}

// endsWithin reports whether deletions are still arriving fast enough to empty the segment within
// patience.
func (d *drain) endsWithin(patience time.Duration, live uint64, now time.Time) bool {
	return d.rounds >= steadyRounds && now.Sub(d.last) < settleTime &&
		float64(live)*now.Sub(d.began).Seconds() < float64(d.from-live)*patience.Seconds()
}
