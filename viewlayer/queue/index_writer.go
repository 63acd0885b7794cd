package queue

import "github.com/polylog-broker/polylog/viewlayer/queue/internal/claims"

// IndexTopic is the name of the topic, in the default namespace, whose records say which messages
// are claimed and which have come back. Kafka clients can read it.
const IndexTopic = "__claims"

// entryWriter gathers the index records of a transaction. It belongs to one goroutine at a time.
type entryWriter struct{ claims.Writer }

// claim adds a claim's record.
func (w *entryWriter) claim(q *Queue, part int, spans []claims.Span, h *Holder, at int64) {
	w.Add(claims.KindClaim, q.subject, part, spans, h.suffix, at)
}

// returned adds a record of messages that have come back.
func (w *entryWriter) returned(q *Queue, part int, spans []claims.Span, at int64) {
	w.Add(claims.KindReturned, q.subject, part, spans, q.v.stamp, at)
}

// originOf returns the node and epoch that wrote an index record.
func originOf(value []byte) (o origin, ok bool) {
	o.node, o.epoch, ok = claims.OriginOf(value)
	return o, ok
}
