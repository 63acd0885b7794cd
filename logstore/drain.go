package logstore

import "time"

// steadyRounds is in how many of the cleaner's rounds a segment must have lost records before it
// counts as draining. One large deletion says nothing about the next.
const steadyRounds = 3

// drain is the latest run of deletions in a segment, with no pause of settleTime. Consumers that
// work through a backlog empty one segment after another, and a copy of its rest would be wasted.
type drain struct {
	began, last time.Time
	from        uint64 // live offsets when it began
	rounds      int
}

// note counts a round in which a segment with so many live offsets has lost some.
func (d *drain) note(live uint64, now time.Time) {
	if now.Sub(d.last) >= settleTime {
		*d = drain{began: now, from: live}
	}
	d.last = now
	d.rounds++
}

// endsWithin reports whether the deletions go on, at a rate that takes the live offsets in that
// time.
func (d *drain) endsWithin(patience time.Duration, live uint64, now time.Time) bool {
	return d.rounds >= steadyRounds && now.Sub(d.last) < settleTime &&
		float64(live)*now.Sub(d.began).Seconds() < float64(d.from-live)*patience.Seconds()
}
