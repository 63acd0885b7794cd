package amqp

import "github.com/polylog-broker/polylog/viewlayer/topic"

// countUnroutable counts messages that were routed to no queue. The outcome is Told if they are
// returned.
func (s *Server) countUnroutable(how topic.EndOutcome, n int64) {
	if n > 0 {
		s.counts.unroutable.Add(n)
		s.o.Queues.CountUnstored(topic.EndUnroutable, how, n)
	}
}

// countRefused counts messages whose publisher gets a nack or an exception. Full queues and schemas
// count their refusals themselves.
func (s *Server) countRefused(n int64) { s.o.Queues.CountUnstored(topic.EndRefused, topic.Told, n) }

// countUnbound counts a dropped unroutable message a second time, if it was meant for a queue.
func (s *Server) countUnbound(expectsQueue bool) {
	if expectsQueue {
		s.counts.unbound.Add(1)
	}
}
