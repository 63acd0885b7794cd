package amqpconn

import (
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// An ack or a final reject frees its message's deduplication id. A worker that then publishes the
// job again would lose it as a duplicate if the publish overtook the settlement.

// noteFreedIDs records which deduplicating queues the entries leave. The caller holds the lock, and
// has not yet counted the entries as pending.
func (s *Settler) noteFreedIDs(es []Entry) {
	if s.pending == 0 {
		s.freesIDsOf = s.freesIDsOf[:0]
	}
	for i := range es {
		if es[i].lease == (queue.Lease{}) {
			continue
		}
		if t := es[i].lease.Queue().Topic(); t.DedupWindow > 0 && !slices.Contains(s.freesIDsOf, t.ID) {
			s.freesIDsOf = append(s.freesIDsOf, t.ID)
		}
	}
}

// AwaitFreedIDs waits until the settlements so far are ordered, if one of them frees an id in a
// queue of the route. Like AwaitRequeues, it does not wait for disk space or for a majority.
func (s *Settler) AwaitFreedIDs(to *exchange.Route) {
	if !slices.ContainsFunc(to.Queues, s.freesIDs) || s.Barrier.Await() != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	// The settler ends the connection after an error, and a publish reports a lost majority.
	_ = s.flushWhile(func() bool { return s.pending > 0 && !s.isRetrying.Load() })
}

func (s *Settler) freesIDs(t *topic.Topic) bool {
	if t.DedupWindow == 0 {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.pending > 0 && slices.Contains(s.freesIDsOf, t.ID)
}
