package amqp10

import (
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// countUnroutable counts messages that were routed to no queue. Some of their publishers get the
// outcome "released".
func (s *Server) countUnroutable(all, released int64) {
	if all > 0 {
		s.counts.unroutable.Add(all)
		s.o.Queues.CountUnstored(topic.EndUnroutable, topic.Told, released)
		s.o.Queues.CountUnstored(topic.EndUnroutable, topic.Dropped, all-released)
	}
}

// countUnroutableOf counts a commit's messages that were routed to no queue.
func (s *Server) countUnroutableOf(publishResults []publishResult) {
	var all, released int64
	for i := range publishResults {
		if r := &publishResults[i]; r.Unroutable {
			all++
			if r.Wanted && !r.From.watches && stateOf(r).Kind == wire.Released {
				released++
			} else if !r.From.isTopic && !r.From.isReply {
				s.counts.unbound.Add(1)
			}
		}
	}
	s.countUnroutable(all, released)
}
