package amqp10

import "github.com/polylog-broker/polylog/viewlayer/exchange"

// Publishes and outcomes are committed in the background. A request waits for those that it could
// overtake with a visible result (docs/internals/amqp.md#the-order-of-requests). Only the reader
// calls the methods in this file.

// settled waits until the connection's publishes and outcomes so far are committed.
func (c *connection) settled() error { return c.settledPast(c.passesUploads) }

// settledPast is like settled, but may skip the publishes that wait for an upload.
func (c *connection) settledPast(uploads bool) error {
	if err := c.flush(uploads); err != nil {
		return err
	}
	for _, s := range c.sessions {
		if err := s.awaitSettled(); err != nil {
			return err
		}
	}
	return nil
}

// beforePublish keeps a message from overtaking the session's earlier requeues, or the outcome on
// any session that frees its deduplication id.
func (s *session) beforePublish(to *exchange.Route) {
	s.c.FreedIDs.Await(to, func() bool {
		areOrdered := true
		for _, other := range s.c.sessions {
			areOrdered = other.barrier.Await() == nil && other.awaitOutcomes() && areOrdered
		}
		return areOrdered
	})
	if s.requeues.NotePublish(to) && s.awaitRequeues() {
		s.requeues.NoteOrdered()
	}
}

// beforeRequeue keeps a requeue from filling a queue ahead of the session's earlier publishes.
func (s *session) beforeRequeue() {
	if s.requeues.MayRefusePublishes() {
		s.c.publisher.AwaitEarlier()
	}
}

// noteOutcome remembers the queues whose next publish must wait for an outcome.
func (s *session) noteOutcome(how outcome, entries []unsettled) {
	for i := range entries {
		if how.kind == requeued {
			s.requeues.Note(entries[i].lease)
		} else {
			s.c.FreedIDs.Note(entries[i].lease)
		}
	}
}
