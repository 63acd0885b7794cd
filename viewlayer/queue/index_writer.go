package queue

import (
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/claims"
)

// IndexTopic is the name of the topic, in the default namespace, whose records say which messages
// are claimed and which are requeued. Kafka clients can read it.
const IndexTopic = "__claims"

// entryWriter collects the index records of a transaction. It belongs to one goroutine at a time.
type entryWriter struct {
	records   claims.Writer
	requeuing []*Queue // the queues that have requeue records in this batch
	pending   []*pendingRequeue
}

func (w *entryWriter) Reset() {
	w.records.Reset()
	w.requeuing, w.pending = nil, nil
}

// Len returns the number of records, which is the next record's index in the batch.
func (w *entryWriter) Len() int { return w.records.Len() }

// appendOps appends the operations that store the batch. They also disable dispatch on append for
// each queue with requeued messages, or the log would assign newer messages first
// (take_onappend_config.go).
func (w *entryWriter) appendOps(ops []logstore.Op, index logstore.Shard) ([]logstore.Op, error) {
	if w.Len() == 0 {
		return ops, nil
	}
	for _, q := range w.requeuing {
		ops = q.disableOnAppend(ops)
	}
	op, err := w.records.Op(index)
	return append(ops, op), err
}

func (w *entryWriter) claim(q *Queue, part int, spans []claims.Span, h *Holder, at int64) {
	w.records.Add(claims.KindClaim, q.subject, part, spans, h.suffix, at)
}

func (w *entryWriter) requeued(q *Queue, part int, spans []claims.Span, at int64) {
	w.records.Add(claims.KindReturned, q.subject, part, spans, q.v.stamp, at)
	if !slices.Contains(w.requeuing, q) {
		w.requeuing = append(w.requeuing, q)
	}
}

// originOf returns the node and epoch that wrote an index record.
func originOf(value []byte) (o origin, ok bool) {
	o.node, o.epoch, ok = claims.OriginOf(value)
	return o, ok
}
