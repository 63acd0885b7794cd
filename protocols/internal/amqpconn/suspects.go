package amqpconn

import "time"

// Suspects are the deliveries that a client held when the broker dropped one of its publishes.
// Client libraries answer the close that reports the drop, so the application may acknowledge a job
// without knowing that its result is lost. Nothing says which job a publish belongs to.
//
// After a first drop, all suspects are requeued when the client settles them. A job whose publish
// always fails would then keep the others from ever finishing, so each further drop requeues only
// the next suspect that is settled.
//
// The reader owns the value. Deliveries are identified by ascending numbers.
type Suspects struct {
	allBelow  uint64 // the next delivery at the first drop
	someBelow uint64 // the next delivery at the latest drop
	owed      int    // drops for which no delivery has been requeued
	lastDrop  time.Time
}

// dropsApart is the pause after which a drop counts as a first one. A requeued job normally fails
// again sooner, and a job that fails less often leaves the others time to finish.
const dropsApart = time.Minute

// NoteDrop records a dropped publish. The client holds unsettled deliveries, all before next.
func (s *Suspects) NoteDrop(next uint64, unsettled int) {
	if time.Since(s.lastDrop) > dropsApart {
		s.allBelow = next
	}
	s.someBelow, s.owed, s.lastDrop = next, min(s.owed+1, unsettled), time.Now()
}

// Judge decides on an ack or a final reject, given the first delivery that it settles.
func (s *Suspects) Judge(delivery uint64) Verdict {
	switch {
	case delivery < s.someBelow && s.owed > 0:
		s.owed--
		return RequeueAsFailed
	case delivery < s.allBelow:
		return Requeue
	}
	return Proceed
}
