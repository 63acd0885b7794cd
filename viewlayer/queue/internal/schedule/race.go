package schedule

import "time"

const (
	// SmallTake is the number of messages per consumer up to which a take's cost is mostly its round
	// trip.
	SmallTake = 4
	// The winner pauses for 1/winnersPause of its round trip, and a node that lost once for a third of
	// that. Both pauses are short enough to make the same round of the replicated log.
	winnersPause = 8
	// Pauses below racePauseMin are skipped, because timers are not that precise. racePauseMax caps
	// the pause after a slow round trip, such as during an election.
	racePauseMin = 250 * time.Microsecond
	racePauseMax = 50 * time.Millisecond
)

type Outcome uint8

const (
	Uncontested Outcome = iota // the take had no competitor, or was empty or large
	Won
	Lost
)

// Race spreads the wins among nodes that take without turns. Only one take wins each round trip.
// The winner learns its outcome first and would keep winning, so it pauses, and the node that has
// lost most often goes first.
type Race struct {
	last     Outcome // the outcome of the last contested take
	hasRaced bool    // a take was contested since the last Pause
	pause    time.Duration
}

// Note records a take and the length of its round trip.
func (r *Race) Note(o Outcome, trip time.Duration) {
	if r.hasRaced = o != Uncontested; !r.hasRaced {
		return
	}
	r.pause = min(trip/winnersPause, racePauseMax)
	if o == Lost && r.last == Lost {
		r.pause = 0
	} else if o == Lost {
		r.pause /= 3
	}
	r.last = o
}

// Pause returns how long to wait before the next take. hasAwaitedRound means that the node has just
// waited for a round of the replicated log to end, as its competitors may have.
func (r *Race) Pause(hasAwaitedRound bool) time.Duration {
	isDue := hasAwaitedRound || r.hasRaced
	r.hasRaced = false
	if !isDue || r.pause < racePauseMin {
		return 0
	}
	return r.pause
}
