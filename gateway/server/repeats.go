package server

import (
	"hash/maphash"
	"time"
)

const (
	// repeatsFree is how many times a line is logged before further repeats are suppressed. A state
	// that flaps a few times is therefore logged in full.
	repeatsFree = 3
	// repeatEvery is the interval at which a repeating line is logged.
	repeatEvery = 10 * time.Second
	// repeatsMax limits how many distinct lines are tracked.
	repeatsMax = 256
)

// repeats suppresses the identical lines that a retry loop logs. The zero value is ready to use.
type repeats struct{ lines map[uint64]repeat }

// lineSeed is the seed for hashing lines, which may be too long to store.
var lineSeed = maphash.MakeSeed()

type repeat struct {
	seen, logged  time.Time
	count, folded int
}

// note reports whether a line should be logged now, and how many times it was suppressed since it
// was last logged.
func (rs *repeats) note(line string, now time.Time) (folded int, due bool) {
	key := maphash.String(lineSeed, line)
	r, known := rs.lines[key]
	if rs.lines == nil || !known && len(rs.lines) == repeatsMax {
		rs.lines = map[uint64]repeat{}
	}
	if now.Sub(r.seen) >= repeatEvery {
		r.count = 0
	}
	r.seen = now
	r.count++
	if due = r.count <= repeatsFree || now.Sub(r.logged) >= repeatEvery; due {
		folded, r.folded, r.logged = r.folded, 0, now
	} else {
		r.folded++
	}
	rs.lines[key] = r
	return folded, due
}
