package queue

import (
	"context"
	"slices"
	"sync"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/claims"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Requeues, retries, revocations, replays and drops all requeue messages with the same steps:
// entryWriter.planRequeueRecords, entryWriter.commit and pendingRequeue.finish. The transaction
// stops the log from dispatching the queue's messages (it removes the dispatch config), and this
// node does not restart that between commit and finish.

// pendingRequeue holds the messages of one partition that a transaction requeues.
type pendingRequeue struct {
	q       *Queue
	part    int
	records []*requeuedRecord // until the commit, their offsets are relative to the batch
}

func (w *entryWriter) planRequeueRecords(q *Queue, part int, at int64, lists ...[]claims.Span) *pendingRequeue {
	p := &pendingRequeue{q: q, part: part}
	for _, spans := range lists {
		for some := range slices.Chunk(spans, requeuedSpansMax) {
			p.records = append(p.records, &requeuedRecord{rec: int64(w.Len()), spans: some})
			w.requeued(q, part, some, at)
		}
	}
	w.pending = append(w.pending, p)
	return p
}

// commit commits a transaction whose first append is the batch. If that succeeds, the caller must
// finish each planned return.
func (w *entryWriter) commit(ctx context.Context, v *View, txn logstore.Txn) (logstore.Result, error) {
	pending := w.pending
	w.pending = nil
	for _, p := range pending {
		v.requeuing.add(p.q.t.ID, 1)
	}
	res, err := v.commit(ctx, txn)
	for _, p := range pending {
		if err != nil {
			p.abort()
			continue
		}
		for _, r := range p.records {
			r.rec += res.Base(0)
		}
	}
	return res, err
}

func (p *pendingRequeue) abort() {
	v, id := p.q.v, p.q.t.ID
	v.requeuing.add(id, -1)
	if v.clustered { // the dispatcher may be waiting to enable dispatch on append
		v.nudge(id)
	}
}

// finish makes the messages available on this node. It returns the Queue that has them, whose
// dispatcher the caller wakes after it has updated its counts.
func (p *pendingRequeue) finish() *Queue {
	defer p.q.v.requeuing.add(p.q.t.ID, -1)
	return p.q.makeAvailable(p.part, p.records)
}

// requeuing counts, per queue, this node's requeues that are in flight or not yet applied in
// memory. The node skips its own records when it reads the index, so it cannot find them there.
type requeuing struct {
	mu sync.Mutex
	of map[topic.ID]int
}

func (r *requeuing) add(id topic.ID, n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.of == nil {
		r.of = map[topic.ID]int{}
	}
	if r.of[id] += n; r.of[id] == 0 {
		delete(r.of, id)
	}
}

func (r *requeuing) has(id topic.ID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.of[id] > 0
}
