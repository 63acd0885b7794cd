package queue

import (
	"sync"
	"time"
)

// stallMin is the shortest gap between rounds that counts as a stall of the broker.
const stallMin = 10 * expiryPause

// stallClock measures how long the broker was stalled. That time does not count towards x-expires,
// because clients could not use their queues and incoming messages were delayed too.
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

// until returns the total stall time up to now. It includes a stall that no round has recorded yet,
// because a visit may resume before the next round.
func (s *stallClock) until(now time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ended + s.current(now)
}

func (s *stallClock) current(now time.Time) time.Duration {
	if gap := now.Sub(s.round); !s.round.IsZero() && gap >= stallMin {
		return gap
	}
	return 0
}
