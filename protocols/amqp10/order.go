package amqp10

import (
	"github.com/polylog-broker/polylog/internal/protocols/amqpconn"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
)

// Publishes and outcomes are committed in the background. A request waits for those that it could
// overtake with a visible result (docs/design/amqp.md#the-order-of-requests). Only the reader calls
// the methods in this file.

// settled waits until all that the connection has published and settled so far is committed.
func (c *connection) settled() error {
	if err := c.publisher.Flush(); err != nil {
		return err
	}
	for _, s := range c.sessions {
		if err := s.awaitSettled(); err != nil {
			return err
		}
	}
	return nil
}

// beforePublish lets the session's earlier requeues count for a queue that may refuse a message.
func (s *session) beforePublish(to *exchange.Route) {
	if !amqpconn.MayRefuse(to) {
		return
	}
	if s.hasRequeued {
		_ = s.awaitSettled() // the publisher meets the same trouble, and tells the client
	}
	s.hasRequeued, s.mayBeRefused = false, true
}

// beforeRequeue keeps a requeue from filling a queue ahead of the session's earlier publishes.
func (s *session) beforeRequeue() {
	if s.mayBeRefused {
		s.c.publisher.AwaitEarlier()
	}
	s.hasRequeued, s.mayBeRefused = true, false
}
