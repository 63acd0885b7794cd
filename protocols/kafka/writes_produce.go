package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/quota"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const (
	// produceBytes bounds the requests that share a commit. A node writes a transaction of up to 1 MiB
	// once, and a larger one twice.
	produceBytes = 1<<20 - 16<<10
	// bytesPerBatch is added to each batch's size. It keeps the conditions of many small batches
	// within a transaction's limit.
	bytesPerBatch = 1 << 10
	// directFactor is how many more bytes share a commit if they go to the bucket. The connection
	// then waits for an upload each time, and the transaction has only their stubs.
	directFactor = 8
)

// checkedProduce holds a request, its response so far, and its valid batches.
type checkedProduce struct {
	call  *call
	req   *kmsg.ProduceRequest
	resp  *kmsg.ProduceResponse
	parts []produced
}

// produceWrite holds consecutive produce requests with the same acks and timeout.
type produceWrite struct {
	requests []checkedProduce
	bytes    int
	refusals bool // a batch has failed the checks
	isQuick  bool // call.run charges the time of the commit

	first [1]checkedProduce // the initial memory of requests
}

func newProduceWrite(r checkedProduce, isQuick bool) *produceWrite {
	batches := 0
	for i := range r.req.Topics {
		batches += len(r.req.Topics[i].Partitions)
	}
	bytes := len(r.call.frame) - r.call.directBytes(r.parts)/directFactor*(directFactor-1)
	w := &produceWrite{bytes: bytes + batches*bytesPerBatch, refusals: len(r.parts) < batches, isQuick: isQuick}
	w.requests = append(w.first[:0], r)
	return w
}

func (w *produceWrite) isAnswered() bool { return w.requests[0].req.Acks != 0 }

func isIdempotent(p produced) bool { return p.Batch.ProducerID() >= 0 }

func (w *produceWrite) absorb(next pendingWrite) bool {
	n, ok := next.(*produceWrite)
	if !ok || w.bytes+n.bytes > produceBytes {
		return false
	}
	first, r := w.requests[0].req, n.requests[0]
	if r.req.Acks != first.Acks || r.req.TimeoutMillis != first.TimeoutMillis {
		return false
	}
	// With acks=0, a rejection closes the connection. Any other rejection must be recorded in retries
	// before the next sequence number is checked.
	if w.refusals && (!w.isAnswered() || slices.ContainsFunc(r.parts, isIdempotent)) {
		return false
	}
	w.requests, w.bytes, w.refusals, w.isQuick = append(w.requests, r), w.bytes+n.bytes, w.refusals || n.refusals, false
	return true
}

// parts yields the batches of all requests.
func (w *produceWrite) parts(yield func(*produced) bool) {
	for _, r := range w.requests {
		for i := range r.parts {
			if !yield(&r.parts[i]) {
				return
			}
		}
	}
}

func (w *produceWrite) commit() {
	c := w.requests[0].call.conn
	c.retries.expire(c.server.opts.Now())
	if l := c.successors(); l != nil && w.isAnswered() { // With acks=0, a redirect would lose the records.
		for _, r := range w.requests {
			l.redirectProduce(r.parts, r.resp)
		}
		w.answer(0)
	} else if c.server.isCutOff() {
		w.refuse(errCutOff)
	} else {
		w.answer(w.store())
	}
}

func (w *produceWrite) refuse(err error) {
	for p := range w.parts {
		p.fail(err)
	}
	w.answer(0)
}

func (w *produceWrite) answer(seq uint64) {
	for _, r := range w.requests {
		r.answer(seq)
	}
}

// store stores the batches and fills in their responses. It returns the number of the last
// transaction, or 0 if nothing was appended.
func (w *produceWrite) store() (seq uint64) {
	first := w.requests[0]
	c := first.call
	ctx, cancel := c.produceContext(first.req)
	defer cancel()
	batches := make([]*publish.Produced, 0, max(len(w.requests), len(first.parts)))
	for p := range w.parts {
		c.server.opts.Topics.Rely(ctx, p.Topic, topic.OnRecords)
		batches = append(batches, &p.Produced)
	}
	if slices.ContainsFunc(batches, func(p *publish.Produced) bool { return p.Topic.IsRouted() }) {
		ctx = c.conn.asProducer(ctx)
	}
	w.linkSequences()
	seq = c.server.appender.AppendFrom(ctx, &c.conn.writes.producer, batches)
	for p := range w.parts {
		p.noteOutcome()
		if !w.isQuick {
			p.call.meter.Charge(quota.Work, 100*p.Worked.Seconds())
		}
	}
	return seq
}

// linkSequences gives each idempotent batch its Sequence, and the batch that precedes it.
func (w *produceWrite) linkSequences() {
	type key struct {
		shard    logstore.Shard
		producer int64
		epoch    int16
	}
	last := map[key]*produced{}
	for p := range w.parts {
		if b := p.Batch; b.ProducerID() >= 0 {
			k := key{p.Shard, b.ProducerID(), b.ProducerEpoch()}
			p.Sequence, p.preceding, last[k] = p, last[k], p
		}
	}
}
