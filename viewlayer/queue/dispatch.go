package queue

import (
	"context"

	"github.com/polylog-broker/polylog/logstore/budget"
)

// Each queue with consumers has one dispatcher goroutine per node (serve), which calls dispatch. On
// a single node, every call is an exact take: one transaction moves the cursor, on the condition
// that it is unchanged, and appends the claims. In a cluster, that costs a round trip and conflicts
// with the other nodes' takes. Five mechanisms reduce the cost. dispatch considers them in this
// order:
//
//  1. Dispatch on append runs while the consumers of all nodes are idle, and have credit for the
//     whole backlog. Each node registers that credit with the log, and a publish claims its own
//     messages. The node then only delivers them. A backlog, a requeue or a high message rate ends
//     dispatch on append, and the node withdraws its credit before it takes again
//     (take_onappend.go, take_assigned.go).
//  2. Turns apply while several nodes have consumers with credit. A node takes only in its turn, so
//     that a burst is spread over all consumers (node_rotation.go).
//  3. Preclaiming extends a take beyond a fast consumer's credit. The extra messages wait in
//     memory, so the consumer keeps working during the next round trip (take_preclaim.go).
//  4. A range claim replaces the exact take if other nodes compete, and the next messages need
//     nothing but a claim. The log chooses the offsets within a window, so concurrent takes do not
//     conflict (take_range.go).
//  5. The race covers the remaining exact takes that are made without a turn. Only one wins each
//     round trip, so the winner pauses to let the others catch up (take_race.go).
//
// Each mechanism owns its state:
//
//	mechanism    in memory            guarded by                       in the log
//	on append    Queue.onAppend       Queue.taking, onAppend.asking    deal/ keys
//	turns        Queue.rotation       Queue.taking                     rotation/ key
//	preclaiming  Consumer.preclaimer  preclaimer.mu, after taking      ordinary claims
//	range claim  Queue.rangeClaimer   Queue.taking                     fence/ key
//	race         Queue.race           Queue.taking, or the dispatcher  nothing
//
// A queue's rules can disable dispatch on append, turns and preclaiming (schedule.Traits). A wrong
// choice costs latency or fairness but never a message, because conditions decide who holds it.
//
// With dispatch on append and preclaiming, a message can be claimed but not yet delivered. An
// operation that must not miss such messages, such as a purge, first calls quiesce
// (take_quiesce.go).

// dispatch makes one attempt to deliver messages to consumers with credit, and returns their
// number.
func (q *Queue) dispatch(r *budget.Reservation) (int, error) {
	if err := q.taking.lock(context.Background(), q.v); err != nil {
		return 0, err
	}
	defer q.taking.unlock()
	q.sweepNext()
	if err := q.requeueRevoked(context.Background()); err != nil {
		return 0, err
	}
	n, served, err := q.dispatchAssigned()
	if served || err != nil {
		q.rotation.stopWaiting()
		q.race.hadCompetitors, q.taker.preclaimed = false, false
	} else {
		n, err = q.takeRacing(func() (int, error) { return q.takeForConsumers(r) })
		if n >= requestMax || n > 0 && q.taker.preclaimed { // dispatch on append is too slow for this message rate
			q.beginCooldown(true)
		}
	}
	q.isBatching.Store(q.hasPreclaimedAll())
	if n == 0 && err == nil && q.anyBlocked {
		err = q.unblock()
	}
	if n == 0 && err == nil {
		err = q.rejoin()
	}
	return n, err
}
