package amqp10

import (
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// countUnroutable counts messages that no queue was for. The publishers of some get released.
func (s *Server) countUnroutable(all, released int64) {
	if all > 0 {
		s.counts.unroutable.Add(all)
		s.o.Queues.CountUnstored(topic.EndUnroutable, topic.Told, released)
		s.o.Queues.CountUnstored(topic.EndUnroutable, topic.Dropped, all-released)
	}
}

// released returns how many of the gathering's messages get that outcome.
func (g *gathering) released() (n int64) {
	for i := 0; i < len(g.receipts) && n < g.unroutable; i++ {
		if g.receipts[i].outcome == wire.Released {
			n++
		}
	}
	return n
}
