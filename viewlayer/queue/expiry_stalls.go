package queue

import (
	"sync"
	"time"
)

// stallLeast is a gap between two rounds that no pause explains.
const stallLeast = 10 * expiryPause

// stallClock sums the times in which the broker stood still. They do not count for x-expires: no
// client could use a queue, and the messages on their way to it are late by as much.
type stallClock struct {
	mu    sync.Mutex
	round time.Time // when the last round began
	ended time.Duration
}

func (s *stallClock) noteRound(now time.Time, isPaused bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if isPaused && !s.round.IsZero() {
		s.ended, s.round = s.ended+max(now.Sub(s.round), 0), now
	}
	s.ended, s.round = s.ended+s.current(now), now
}

// until includes a stall that no round has noticed yet, because a visit may resume first.
func (s *stallClock) until(now time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ended + s.current(now)
}

func (s *stallClock) current(now time.Time) time.Duration {
	if gap := now.Sub(s.round); !s.round.IsZero() && gap >= stallLeast {
		return gap
	}
	return 0
}
