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

// errLostRace ends a take whose messages another node has taken first. The dispatcher then computes
// the grants again, because more of its consumers may have credit by now.
var errLostRace = errors.New("another node has taken the messages")

// race is a dispatcher's state in the race between nodes.
type race struct {
	// The taking lock guards these fields.
	dispatching bool // the current take is the dispatcher's
	rivals      bool // other nodes have consumers, and this node takes without a turn

	// Only the dispatcher touches these fields.
	hadRivals bool          // at its last take
	hasRaced  bool          // its last take has won or lost
	hasLost   bool          // since its last win
	pause     time.Duration // by which it lets the nodes with more losses go first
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
	lost := errors.Is(err, errLostRace)
	r.hadRivals, r.hasRaced = r.rivals, lost || q.isRacing(n)
	switch {
	case !r.hasRaced:
	case !lost:
		r.hasLost, r.pause = false, pause
	case !r.hasLost:
		r.hasLost, r.pause = true, pause/3
	default:
		r.pause = 0
	}
	return n, err
}

// letOthersTake waits for the moment of the dispatcher's next take. The caller holds no lock.
//
// A take that is made while a round of the replicated log is under way is only sent with the next
// one. By then a rival has moved the cursor, and the dispatcher spends that round on a sure loss.
func (q *Queue) letOthersTake() {
	r := &q.race
	hasWaited := r.hadRivals && q.v.awaitRound != nil && q.v.awaitRound()
	if (hasWaited || r.hasRaced) && r.pause >= racePauseMin {
		<-q.v.after(r.pause)
	}
	r.hasRaced = false
}
