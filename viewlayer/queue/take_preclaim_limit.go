package queue

import (
	"time"

	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/schedule"
)

// batchClaimsFor is how long the dispatcher lets messages accumulate after it has preclaimed the
// whole backlog. Each claim is an entry that every node syncs, and publishes queue behind it.
const batchClaimsFor = 10 * time.Millisecond

// noteTake updates the consumer's rate estimate after a take. The caller holds the lock.
func (p *preclaimer) noteTake(now time.Time, ds []Delivery) {
	size := 0
	for i := range ds {
		size += ds[i].Record.CopyLen()
	}
	acks := p.acks.Swap(0)
	p.jobs.acks += acks
	p.pace.NoteTake(now, size/len(ds), acks)
}

// preclaimCapacity returns how many messages a take may preclaim for one consumer. It returns 0 if
// the queue's rules depend on which messages wait or on who has credit. Competing consumers
// together preclaim at most half of the backlog, so that a short backlog goes to idle ones. byJobs
// means that the consumer qualifies only by its job durations.
func (q *Queue) preclaimCapacity(byJobs bool) int {
	_, ranked := q.v.store.Get(ofTopic(ticketPrefix, q.t.ID))
	if ranked || !q.modes().Preclaims || q.pause().raw != nil || q.v.store.Memory().IsTight(budget.ReadAhead) {
		return 0
	}
	consumers := max(q.ring(0).All, 1)
	if consumers == 1 && !byJobs {
		return schedule.PreclaimMax
	}
	waiting, _ := q.ready() // the take reports an error
	if byJobs && !q.workload.allows(waiting, consumers) {
		return 0
	}
	return int(min(waiting/(2*consumers), schedule.PreclaimMax))
}

// hasPreclaimedAll reports whether the last take preclaimed everything that was ready when it
// began. The caller holds the taking lock.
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
