package queue

import (
	"errors"
	"time"
)

// Workers with a small prefetch are mostly without credit, so their nodes leave the rotation and
// race for the cursor. Only one take wins each round trip. The winner learns its outcome first, and
// would win again and again. So it pauses, and the node that has lost most often goes first
// (docs/design/queues.md#turns-between-nodes).

const (
	// smallTake is the most messages for each consumer in a take whose cost is its round trip.
	smallTake = 4
	// A winner pauses for this part of its round trip, and a node that has lost once for a third of
	// that. Both are still in time for the same round of the replicated log.
	winnersPause = 8
	// A timer is late by more than racePauseMin. racePauseMax covers a trip that has met an election.
	racePauseMin = 250 * time.Microsecond
	racePauseMax = 50 * time.Millisecond
)

// errLostRace ends a take that another node has beaten. The dispatcher grants anew, because more of
// its consumers may have credit by now.
var errLostRace = errors.New("another node has taken the messages")

// race is a dispatcher's state in the race between nodes. The taking lock guards it, but only the
// dispatcher touches pause.
type race struct {
	dispatching bool // the current take is the dispatcher's
	rivals      bool // other nodes have consumers, and this node takes without a turn
	losses      int  // since the last win
	pause       time.Duration
}

// isRacing reports whether the current take, of so many messages, is part of the race.
func (q *Queue) isRacing(messages int) bool {
	return q.race.dispatching && q.race.rivals && messages > 0 && messages <= smallTake*len(q.taker.grants)
}

// takeRacing runs the dispatcher's take, and decides on the pause after it.
func (q *Queue) takeRacing(take func() (int, error)) (int, error) {
	if !q.v.shared {
		return take()
	}
	r, began := &q.race, q.v.now()
	r.dispatching, r.rivals = true, false
	defer func() { r.dispatching = false }()
	n, err := take()
	pause := min(q.v.now().Sub(began)/winnersPause, racePauseMax)
	if errors.Is(err, errLostRace) {
		if r.losses++; r.losses == 1 {
			r.pause = pause / 3
		}
	} else if q.isRacing(n) {
		r.losses, r.pause = 0, pause
	}
	return n, err
}

// letOthersTake makes the pause that the last take has asked for. The caller holds no lock.
func (q *Queue) letOthersTake() {
	if q.race.pause >= racePauseMin {
		<-q.v.after(q.race.pause)
	}
	q.race.pause = 0
}
