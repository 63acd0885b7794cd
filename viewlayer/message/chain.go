package message

import (
	"math"

	"github.com/polylog-broker/polylog/logstore/record"
)

// Chain counts how often a message was dead-lettered since a client last published or rejected it.
// That many entries at the front of HeaderDeath can form a cycle. The count is stored in the
// record's attributes rather than in a header, because clients copy headers when they republish a
// message. For the same reason, the highest bit stores IgnoreCC.
type Chain int8

// IgnoreCC is the bit of a Chain that marks a dead letter whose routing key was replaced. As in
// RabbitMQ 4, consumers still see its CC header, but exchanges no longer route by it.
const IgnoreCC Chain = math.MinInt8

// longChain is the largest Chain. Longer chains are stored as longChain too.
const longChain Chain = math.MaxInt8

// ChainOf returns the chain of a stored message.
func ChainOf(rec record.Record) Chain { return Chain(rec.Attributes) }

// after returns the chain after one more death.
func (c Chain) after(reason Reason) Chain {
	if reason == Rejected {
		return c & IgnoreCC
	}
	return c&IgnoreCC | (min(c&^IgnoreCC, longChain-1) + 1)
}

// mark stores the chain in the record that was appended last, unless appending it has failed.
func (c Chain) mark(b *record.Builder, failure error) error {
	if c != 0 && failure == nil {
		b.SetRecordAttributes(int8(c))
	}
	return failure
}

// Includes reports whether a dead letter with these headers was dead-lettered by the queue during
// its chain. If it were sent there again, it could loop forever without any client.
func (c Chain) Includes(headers Table, queue string) bool {
	c &^= IgnoreCC
	for n, it := 0, arrayOf(headers, HeaderDeath).Values(); (n < int(c) || c == longChain) && it.Next(); n++ {
		switch entry, _ := it.Value().Table(); {
		case hasText(entry, "reason", Rejected.String()):
			return false
		case hasText(entry, "queue", queue):
			return true
		}
	}
	return false
}
