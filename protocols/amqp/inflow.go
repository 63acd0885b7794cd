package amqp

import (
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
)

// Inflow describes the messages that publishers have sent.
type Inflow struct {
	Publishers  int64 // open channels that have published
	WithConfirm int64 // messages published in confirm mode
	Routed      int64 // copies of the published messages in queues
	BodyBytes   int64
	Sizes       [len(stream.SizeBounds)]SizeBucket
}

// SizeBucket counts the messages whose body size is above the previous bucket's bound, and at most
// this bucket's.
type SizeBucket struct{ UpTo, Messages int64 }

// pendingInflow is what a connection has published since its last read from the socket.
type pendingInflow struct {
	stream.PendingInflow
	exchanges exchange.Tally
}

func (ch *channel) countPublished(m *publication, to *exchange.Route) {
	c := ch.c
	if !ch.hasPublished {
		ch.hasPublished = true
		c.restWithoutHeartbeats()
		c.s.o.Inflow.Publishers.Add(1)
	}
	c.inflow.Add(len(m.Body), len(to.Queues), ch.confirming)
	c.inflow.exchanges.AddRouted(c.s.o.Router, c.vhost, &m.Published, to)
}

func (c *connection) flushInflow() {
	if p := &c.inflow; p.Messages > 0 {
		p.Flush(c.s.o.Inflow)
		p.exchanges.Flush(c.s.o.Router, c.vhost)
	}
}

// Inflow returns the counts since the server was created.
func (s *Server) Inflow() Inflow {
	c := s.o.Inflow
	f := Inflow{Publishers: c.Publishers.Load(), WithConfirm: c.WithConfirm.Load(), Routed: c.Routed.Load(), BodyBytes: c.BodyBytes.Load()}
	for i, bound := range stream.SizeBounds {
		f.Sizes[i] = SizeBucket{int64(bound), c.Sizes[i].Load()}
	}
	return f
}
