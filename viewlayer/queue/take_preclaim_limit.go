package queue

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const (
	// preclaimHorizon is the time for which a consumer's messages are preclaimed. It is longer where
	// round trips are slow.
	preclaimHorizon = 50 * time.Millisecond
	// fastFrom is how many messages a consumer must get within the horizon to count as fast.
	fastFrom = 2
	// trustedFrom is how many messages a consumer must acknowledge while it is fast. Filling a large
	// prefetch is fast too, and says nothing about the consumer.
	trustedFrom = 16
	// preclaimMax and preclaimBytes bound the waiting messages of a consumer, and one take.
	preclaimMax   = 4 * takeMax
	preclaimBytes = 4 << 20
	// gatherClaimsFor is how long messages gather for the next claim after a take has preclaimed all
	// that there was. Each claim is an entry that every node syncs, and publishes queue behind it.
	gatherClaimsFor = 10 * time.Millisecond
)

// pace estimates how many messages a consumer uses up within the horizon. The preclaimer's lock
// guards the fields that are not atomic.
type pace struct {
	recent   float64 // deliveries, each of which counts less as it ages
	recentAt time.Time
	asked    time.Time     // when the current take was granted
	trip     time.Duration // of the last take
	size     int           // of a message of the last take
	acked    atomic.Int64  // messages, since the consumer was last slow
	trusted  bool
	rest     time.Time // nothing is preclaimed before this time; see take_recall.go
}

func (p *pace) at(now time.Time) float64 {
	horizon := min(max(preclaimHorizon, 4*p.trip), preclaimFor/2)
	return p.recent * math.Exp(-max(now.Sub(p.recentAt), 0).Seconds()/horizon.Seconds())
}

func (p *pace) noteDelivered(now time.Time, n int) { p.recent, p.recentAt = p.at(now)+float64(n), now }

func (p *pace) noteTake(now time.Time, ds []Delivery) {
	p.trip, p.size = now.Sub(p.asked), 0
	for i := range ds {
		p.size += ds[i].Record.CopyLen()
	}
	p.size /= len(ds)
	if p.at(now) < fastFrom {
		p.distrust()
	}
	p.trusted = p.acked.Load() >= trustedFrom
}

// distrust makes the consumer prove anew that it is fast.
func (p *pace) distrust() {
	p.acked.Store(0)
	p.trusted = false
}

// shortfall returns how many messages to preclaim now: none until half of the waiting ones are
// delivered, so that claims are few. The lock is held.
func (p *preclaimer) shortfall(now time.Time) int {
	if !p.pace.trusted || now.Before(p.pace.rest) {
		return 0
	}
	target := min(int(p.pace.at(now)), preclaimMax, preclaimBytes/max(p.pace.size, 1))
	if p.count > target/2 || p.bytes >= preclaimBytes {
		return 0
	}
	return target - p.count
}

// preclaimRoom returns how many messages a take may preclaim for one consumer. A queue allows none
// if its rules depend on which messages wait or on who has credit. Several consumers leave each
// other half of the backlog, so that a short one goes to those that are idle.
func (q *Queue) preclaimRoom() int {
	r := q.rules()
	_, ranked := q.v.store.Get(ofTopic(ticketPrefix, q.t.ID))
	if ranked || r.singleActive || q.byPriority != nil || r.topic.Overflow != topic.Unlimited || q.requeuesAtTail() ||
		q.pause().raw != nil || q.v.store.Memory().IsTight(budget.ReadAhead) {
		return 0
	}
	consumers := q.ring(0).all
	if consumers <= 1 {
		return preclaimMax
	}
	waiting, _ := q.ready() // the take reports an error
	return int(min(waiting/(2*consumers), preclaimMax))
}

// hasPreclaimedAll reports whether the last take went beyond a consumer's credit, and left none of
// the messages that were there when it began. The taking lock is held.
func (q *Queue) hasPreclaimedAll() bool {
	if !q.taker.preclaimed {
		return false
	}
	for i, end := range q.taker.ends {
		if q.parts[i].from < end {
			return false
		}
	}
	return true
}
