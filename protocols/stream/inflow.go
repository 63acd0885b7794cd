package stream

import "sync/atomic"

// SizeBounds are the upper bounds of the buckets of Inflow.Sizes, which are RabbitMQ's. No message
// is larger than the last.
var SizeBounds = [...]int{100, 1000, 10_000, 100_000, 1_000_000, 10_000_000, 50_000_000, 100_000_000}

// Inflow counts what the publishers of both versions of AMQP have sent.
type Inflow struct {
	Publishers  atomic.Int64 // open channels that have published, and links that publish
	WithConfirm atomic.Int64 // messages published with confirms
	Routed      atomic.Int64 // copies of the published messages in queues
	BodyBytes   atomic.Int64
	Sizes       [len(SizeBounds)]atomic.Int64
}

// PendingInflow is what a connection has published since its last read from the socket. Counting
// per connection keeps the CPUs from contending for the shared counters at each message.
type PendingInflow struct {
	Messages                       int64
	withConfirm, routed, bodyBytes int64
	sizes                          [len(SizeBounds)]int32
}

// Add counts a message, and the number of queues that it was routed to.
func (p *PendingInflow) Add(bodyBytes, queues int, withConfirm bool) {
	if withConfirm {
		p.withConfirm++
	}
	bucket := 0
	for bodyBytes > SizeBounds[bucket] {
		bucket++
	}
	p.sizes[bucket]++
	p.Messages, p.routed, p.bodyBytes = p.Messages+1, p.routed+int64(queues), p.bodyBytes+int64(bodyBytes)
}

// Flush adds the counts to the shared totals.
func (p *PendingInflow) Flush(sums *Inflow) {
	sums.WithConfirm.Add(p.withConfirm)
	sums.Routed.Add(p.routed)
	sums.BodyBytes.Add(p.bodyBytes)
	for i, n := range p.sizes {
		if n > 0 {
			sums.Sizes[i].Add(int64(n))
		}
	}
	*p = PendingInflow{}
}
