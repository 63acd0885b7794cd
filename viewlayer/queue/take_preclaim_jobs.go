package queue

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/queue/internal/schedule"
)

// jobTimer times the jobs of a consumer that receives one message at a time. A job ends with the
// last Wake before the next delivery, because its ack is committed much later. The preclaimer's
// lock guards the fields that are not atomic.
type jobTimer struct {
	schedule.Jobs
	began time.Time
	begun int64        // number of jobs started
	acks  int64        // as of the last take
	ended atomic.Int64 // Unix ns
	isOff atomic.Bool  // the consumer has had credit for several messages, which hides the round trip
}

// workload is shared by the job timers of a queue.
type workload struct {
	mu sync.Mutex // no other lock is acquired while it is held
	schedule.Workload
}

// noteWake records the possible end of a job. It takes no lock, because a sink may call Wake during
// a delivery.
func (p *preclaimer) noteWake() {
	if p != nil && !p.jobs.isOff.Load() {
		p.jobs.ended.Store(p.c.q.v.now().UnixNano())
	}
}

// noteCredit turns the job timer off for a consumer with a larger prefetch.
func (p *preclaimer) noteCredit(n int) {
	if p != nil && n > 1 {
		p.jobs.isOff.Store(true)
	}
}

// beginJob records the previous job's length, and starts timing the next delivery. The caller holds
// the lock.
func (p *preclaimer) beginJob(now time.Time) {
	j, w := &p.jobs, &p.c.q.workload
	if ended := j.ended.Swap(0); ended != 0 && j.begun > 1 { // the first job includes the start-up
		length := time.Unix(0, ended).Sub(j.began)
		j.Note(length)
		w.mu.Lock()
		w.Note(length)
		w.mu.Unlock()
	}
	j.began, j.begun = now, j.begun+1
}

// steadyShortfall returns how many messages to preclaim based on the job durations. The caller
// holds the lock.
func (p *preclaimer) steadyShortfall(now time.Time) int {
	if p.jobs.isOff.Load() || p.jobs.acks < schedule.TrustedFrom {
		return 0
	}
	return max(min(p.jobs.Target(), p.pace.Limit(now, p.bytes))-p.count, 0)
}

func (w *workload) allows(waiting, consumers int64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.Allows(waiting, consumers)
}
