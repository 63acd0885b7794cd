package gateway

import (
	"hash/maphash"
	"time"
)

const (
	// repeatsFree is how often a line is logged before it counts as a repeat. A state that changes
	// back and forth a few times is logged in full.
	repeatsFree = 3
	// repeatEvery is how often a line is logged that keeps repeating.
	repeatEvery = 10 * time.Second
	// repeatsMax bounds the lines that are remembered.
	repeatsMax = 256
)

// repeats folds the identical lines that a loop logs while it retries. The zero value is ready.
type repeats struct{ lines map[uint64]repeat }

// lineSeed is for the hashes that stand for lines, which may be long.
var lineSeed = maphash.MakeSeed()

type repeat struct {
	seen, logged  time.Time
	count, folded int
}

// note reports whether a line is to be logged now, and how often it was left out since it last was.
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
