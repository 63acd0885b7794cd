package queue

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/claims"
)

// takeRequeued dispatches requeued messages. A pause holds back those that were never delivered.
func (q *Queue) takeRequeued(ctx context.Context, part int, d demand) (int, error) {
	p, t := &q.parts[part], &q.taker
	set := p.requeued
	if !q.narrow(&d, part) {
		return 0, nil
	}
	if !q.v.clustered { // in a cluster, a refused provisional claim keeps its arrival grace
		d.grace = graceNone
	}
	for reach := max(d.want, 1); ; {
		if err := q.measureForTrim(&d, part, false); err != nil {
			return 0, err
		}
		pause, pick := q.pause(), set.pick
		isHeld := !pause.allows(d) && !q.mustDrainForMove(pause, part)
		if isHeld {
			pick = set.pickRedeliveries
		}
		q.mu.Lock()
		spans, from := pick(int64(reach))
		q.mu.Unlock()
		putBack := func(rs []*requeuedRecord) {
			q.mu.Lock()
			for _, r := range rs {
				set.add(r)
			}
			q.mu.Unlock()
		}
		if fence, isNew := p.skipped.readFence(q); isNew { // an earlier record may be missing
			putBack(from)
			if err := q.v.follower.readUnwritten(ctx); err != nil {
				return 0, err
			}
			p.skipped = skipped{fence: fence, mayRemain: true}
			continue
		}
		if len(from) == 0 {
			p.skipped.mayRemain = p.skipped.mayRemain && isHeld
			return 0, nil
		}
		if there := q.v.alive(from); len(there) < len(from) {
			putBack(there) // pick again without what other nodes took
			q.readRequeuedForOrder(ctx, d)
			continue
		}
		if d.redeliveries || isHeld {
			if spans = leadingRedeliveries(spans); len(spans) == 0 {
				putBack(from)
				return 0, nil
			}
		}
		cut, err := q.readSpans(p.shard, spans)
		if err != nil {
			putBack(from)
			return 0, q.goneOr(err)
		}
		items, live, err := q.markDead(ctx, part, t.back.items, d)
		if err != nil {
			putBack(from)
			return 0, q.goneOr(err)
		}
		if len(items) < len(t.back.items) {
			cut, t.back.items = t.back.items[len(items)].offset, items
		}
		// Records that start beyond this read wait for the next take.
		used := from[:0:0]
		for _, r := range from {
			if r.spans[0].First < cut {
				used = append(used, r)
			} else {
				putBack([]*requeuedRecord{r})
			}
		}
		if len(used) == 0 {
			return 0, nil // no message is wanted, and the first has not expired
		}
		q.distribute(items, live)
		rest, err := q.commitRequeued(ctx, part, used, cut, pause)
		var conflict *logstore.ConflictError
		if errors.As(err, &conflict) {
			q.v.counts.conflicts.Add(1)
			if i := conflict.Condition; i < len(used) {
				used = without(used, i) // another node took this record
			}
			putBack(used)
			if q.isRacing(live) {
				return 0, errLostRace
			}
			q.readRequeuedForOrder(ctx, d)
			continue
		}
		if err != nil {
			putBack(used)
			return 0, q.goneOr(err)
		}
		putBack(rest)
		if live > 0 {
			return q.deliverTake(part, items), nil
		}
		reach = takeMax // all picked messages were expired or deleted, so pick more
	}
}

// readRequeuedForOrder reads the requeue records that another node wrote together with a cursor
// change, because their messages may come first. It skips that for consumers that compete with
// other nodes, which have no common order for redeliveries.
func (q *Queue) readRequeuedForOrder(ctx context.Context, d demand) {
	v := q.v
	if !v.clustered || d.want == 0 {
		return
	}
	isGet := q.taker.grants[0].c == nil
	if !isGet && !q.rules().singleActive && q.Consumers() > int64(len(q.localConsumers())) {
		return
	}
	_ = v.follower.readUnwritten(ctx) // the take's commit reports a failed disk
}

// leadingRedeliveries returns the spans before the first whose messages were never delivered.
func leadingRedeliveries(spans []claims.Span) []claims.Span {
	if i := slices.IndexFunc(spans, func(sp claims.Span) bool { return sp.Acquired == 0 }); i >= 0 {
		return spans[:i]
	}
	return spans
}

// readSpans reads the spans' messages into taker.back, with at most one read from the log. The
// result is complete below cut: any message missing there was deleted. It never reads past the
// spans, and reuses the last batch if that contains them.
func (q *Queue) readSpans(sh logstore.Shard, spans []claims.Span) (cut int64, err error) {
	b := &q.taker.back
	clear(b.items)
	b.items = b.items[:0]
	end := int64(0) // use the maximum, because stale spans taken by another node may overlap
	for _, sp := range spans {
		end = max(end, sp.End)
	}
	r := &b.reader
	if r.Revisit(sh, logstore.Range{From: spans[0].First, To: end}) {
		q.collectSpans(spans, end)
		b.items = slices.DeleteFunc(b.items, func(it item) bool {
			has, err := partition.Has(q.v.store, sh, it.offset)
			return !has && err == nil // after an error the take's condition decides
		})
	} else {
		r.NoWait, r.Before = true, end
		r.ReadUnsynced(true) // see take_early.go
		more, err := r.Load(q.v.store, sh, spans[0].First, r.Memory.Restart(readBytes))
		if err != nil {
			return 0, fmt.Errorf("reading queue '%s': %w", q.t.Name, err)
		}
		if !more {
			return end, nil
		}
		for r.Resume() < end && r.NextBatch(len(b.items) == 0) {
			spans = q.collectSpans(spans, end)
		}
	}
	if err := r.Err(); err != nil {
		return 0, fmt.Errorf("reading queue '%s': %w", q.t.Name, err)
	}
	return min(r.Resume(), end), nil
}

// collectSpans appends the current batch's messages within spans to taker.back, and returns the
// remaining spans. It stops the reader at end, so that the next take can continue there.
func (q *Queue) collectSpans(spans []claims.Span, end int64) []claims.Span {
	b := &q.taker.back
	for r, o := &b.reader, int64(-1); o+1 < end && r.Next(); {
		o = r.Offset()
		for len(spans) > 0 && spans[0].End <= o {
			spans = spans[1:]
		}
		if len(spans) > 0 && spans[0].First <= o {
			b.items = append(b.items, item{rec: r.Record(), ts: r.Timestamp(), offset: o})
			b.items[len(b.items)-1].countFrom(q, &spans[0])
		}
	}
	return spans
}

// commitRequeued commits a take of taker.back.items, which come from the records in used, below the
// offset cut. It returns new records for the remaining messages.
func (q *Queue) commitRequeued(ctx context.Context, part int, used []*requeuedRecord, cut int64, p pause) (rest []*requeuedRecord, err error) {
	t := &q.taker
	txn := logstore.Txn{Wait: logstore.Relaxed}
	var gone []logstore.Range
	for _, r := range used {
		txn.If = append(txn.If, logstore.Live(q.v.index, r.rec))
		gone = append(gone, one(r.rec))
		if !q.v.clustered && slices.ContainsFunc(r.spans, func(sp claims.Span) bool { return sp.Acquired == 0 }) {
			txn.Wait = logstore.Durable // after a crash, only the claim says that they were delivered
		}
	}
	if items := t.back.items; len(items) > 0 {
		txn.If = append(txn.If, logstore.Live(q.parts[part].shard, items[0].offset))
	}
	txn.If = append(txn.If, p.unchanged())
	txn.Do = append(txn.Do, logstore.Delete(q.v.index, gone...))
	t.w.Reset()
	for _, r := range used {
		if stays := spansFrom(r.spans, cut); len(stays) > 0 {
			rest = append(rest, &requeuedRecord{rec: int64(t.w.Len()), spans: stays})
			t.w.requeued(q, part, stays, q.v.now().UnixMilli())
		}
	}
	if q.parts[part].skipped.mayBeIn(rest) {
		txn.Do = q.appendFence(txn.Do)
	}
	base, err := q.commitTake(ctx, txn, part, t.back.items, false)
	for _, r := range rest {
		r.rec += base
	}
	return rest, err
}
