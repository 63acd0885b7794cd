package amqp

import (
	"sync/atomic"

	"github.com/polylog-broker/polylog/viewlayer/exchange"
)

// sizeBounds are the upper bounds of the buckets of Inflow.Sizes, which are RabbitMQ's. No message
// is larger than the last.
var sizeBounds = [...]int{100, 1000, 10_000, 100_000, 1_000_000, 10_000_000, 50_000_000, 100_000_000}

// Inflow describes the messages that publishers have sent.
type Inflow struct {
	Publishers  int64 // open channels that have published
	WithConfirm int64 // messages
	Routed      int64 // their copies in queues
	BodyBytes   int64
	Sizes       [len(sizeBounds)]SizeBucket
}

// SizeBucket counts the messages whose body is larger than that of the bucket before, up to a bound.
type SizeBucket struct{ UpTo, Messages int64 }

// inflowCounters are the server's sums of pendingInflow.
type inflowCounters struct {
	publishers, withConfirm, routed, bodyBytes atomic.Int64
	sizes                                      [len(sizeBounds)]atomic.Int64
}

// pendingInflow is what a connection has published since its last read from the socket. Counting
// there keeps the processors from contending for the shared counters at each message.
type pendingInflow struct {
	messages, withConfirm, routed, bodyBytes int64
	sizes                                    [len(sizeBounds)]int32
	exchanges                                exchange.Tally
}

// countPublished counts a message that was routed to so many queues.
func (ch *channel) countPublished(m *publication, queues int) {
	c, p := ch.c, &ch.c.inflow
	if !ch.hasPublished {
		ch.hasPublished = true
		c.s.inflow.publishers.Add(1)
	}
	if ch.confirming {
		p.withConfirm++
	}
	bucket := 0
	for len(m.Body) > sizeBounds[bucket] {
		bucket++
	}
	p.sizes[bucket]++
	p.messages, p.routed, p.bodyBytes = p.messages+1, p.routed+int64(queues), p.bodyBytes+int64(len(m.Body))
	p.exchanges.Add(c.s.o.Router, c.vhost, m.Exchange, queues)
}

func (c *connection) flushInflow() {
	p, sums := &c.inflow, &c.s.inflow
	if p.messages == 0 {
		return
	}
	sums.withConfirm.Add(p.withConfirm)
	sums.routed.Add(p.routed)
	sums.bodyBytes.Add(p.bodyBytes)
	for i, n := range p.sizes {
		if n > 0 {
			sums.sizes[i].Add(int64(n))
		}
	}
	p.exchanges.Flush(c.s.o.Router, c.vhost)
	*p = pendingInflow{exchanges: p.exchanges}
}

// Inflow returns the counts since the server was made.
func (s *Server) Inflow() Inflow {
	c := &s.inflow
	f := Inflow{Publishers: c.publishers.Load(), WithConfirm: c.withConfirm.Load(), Routed: c.routed.Load(), BodyBytes: c.bodyBytes.Load()}
	for i, bound := range sizeBounds {
		f.Sizes[i] = SizeBucket{int64(bound), c.sizes[i].Load()}
	}
	return f
}
