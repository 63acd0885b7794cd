package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const (
	// A round looks at every retry shard, so the pause after it grows with their number.
	retryPause         = 50 * time.Millisecond
	retryPausePerShard = 50 * time.Microsecond
	// retrySteps bounds the transactions of one shard in a round, so that it holds up no other.
	retrySteps = 16
	// retryReadBytes is enough for retriesAtOnce records, even if each has a batch of its own.
	retryReadBytes = 96 << 10
	// retryShardIdle is how many milliseconds an empty retry shard is kept for the next message.
	retryShardIdle = 10_000
)

// Retrier requeues the messages whose delayed retry is due, and drops the retry shards that are no
// longer needed. One node of a cluster runs it; two at once requeue nothing twice. A Retrier
// belongs to one goroutine.
type Retrier struct {
	v       *View
	watches map[retryShard]*retryWatch
	round   uint64
}

// retryWatch is what the Retrier remembers of a retry shard between two rounds.
type retryWatch struct {
	retryShard
	round uint64 // the last round that found the shard
	first int64  // the shard's first offset
	empty bool
	due   int64 // Unix ms: when the first record is due, or the empty shard is dropped; 0: not read
}

// NewRetrier returns a Retrier for all queues of the log.
func (v *View) NewRetrier() *Retrier { return &Retrier{v: v, watches: map[retryShard]*retryWatch{}} }

// Round requeues what is due, and returns the pause before the next round.
func (r *Retrier) Round(ctx context.Context) (pause time.Duration, err error) {
	now := r.v.now().UnixMilli()
	due := r.findDue(now)
	err = logstore.TryInParallel(r.v.spawn, expiryWorkers, len(due), func(i int) error { return r.tend(ctx, due[i], now) })
	if !slices.ContainsFunc(due, func(w *retryWatch) bool { return w.due <= now }) {
		pause = retryPause
	}
	return pause + time.Duration(len(r.watches))*retryPausePerShard, err
}

// findDue updates the watches and returns those with work to do. It reads nothing from the disk.
func (r *Retrier) findDue(now int64) (due []*retryWatch) {
	r.round++
	for _, s := range r.v.retryShards(retryPrefix) {
		first, next, err := r.v.store.Bounds(s.shard)
		if err != nil {
			continue // another Retrier has dropped it
		}
		w := r.watches[s]
		if empty := first == next; w == nil || w.first != first || w.empty != empty {
			w = &retryWatch{retryShard: s, first: first, empty: empty}
			if empty {
				w.due = now + retryShardIdle
			}
			r.watches[s] = w
		}
		w.round = r.round
		if _, err := r.v.topics.FindID(s.queueID()); err != nil || now >= w.due {
			due = append(due, w)
		}
	}
	maps.DeleteFunc(r.watches, func(_ retryShard, w *retryWatch) bool { return w.round != r.round })
	return due
}

// tend drops the shard if it is idle or its queue is deleted, and otherwise requeues what is due.
func (r *Retrier) tend(ctx context.Context, w *retryWatch, now int64) error {
	drop := logstore.Txn{Do: []logstore.Op{logstore.DropShard(w.shard), logstore.Remove(w.key)}, Wait: logstore.Relaxed}
	q, err := r.v.queueByID(w.queueID())
	switch {
	case errors.As(err, new(*topic.UnknownIDError)):
		_, err = r.v.store.Commit(ctx, drop)
	case w.empty:
		drop.If = []logstore.Condition{logstore.NextIs(w.shard, w.first)}
		_, err = r.v.store.Commit(ctx, drop)
	default:
		for step := 0; step < retrySteps && err == nil && now >= w.due; step++ {
			w.due, err = q.requeueDue(ctx, w.shard, now)
		}
	}
	if isOvertaken(err) {
		return nil
	}
	return err
}

// isOvertaken reports whether somebody else has changed or dropped a shard first.
func isOvertaken(err error) bool {
	return errors.Is(err, logstore.ErrConflict) || errors.As(err, new(*logstore.UnknownShardError))
}

// retryHead is the first records of a retry shard.
type retryHead struct {
	retries    []retry
	first, end int64 // the offsets of those records
	nextDue    int64 // of the record that follows; 0: unknown; never: the shard is empty
}

// readRetries reads the first records of a retry shard, as far as they are due at a time.
func (v *View) readRetries(shard logstore.Shard, asOf int64) (h retryHead, err error) {
	m := v.finders.Get().(*finder)
	defer v.recycle(m)
	m.items = m.items[:0] // they point into the buffer
	it := &m.reader
	if more, err := it.Load(v.store, shard, 0, retryReadBytes); err != nil || !more {
		return retryHead{nextDue: never}, err
	}
	for it.NextBatch(true) {
		for it.Next() {
			if len(h.retries) == 0 {
				h.first = it.Offset()
			}
			if it.Timestamp() > asOf || len(h.retries) == retriesAtOnce {
				h.nextDue = it.Timestamp()
				return h, nil
			}
			r, err := parseRetry(it.Record().Value)
			if err != nil {
				return h, err
			}
			h.retries, h.end = append(h.retries, r), it.Offset()+1
		}
	}
	return h, it.Err()
}

// removal returns the transaction that removes the records, unless somebody else has done so.
func (h *retryHead) removal(shard logstore.Shard) logstore.Txn {
	return logstore.Txn{
		If: []logstore.Condition{logstore.Live(shard, h.first)}, Do: []logstore.Op{logstore.TrimBefore(shard, h.end)},
		Wait: logstore.Relaxed, MakesRoom: true,
	}
}

// spans returns the messages of each partition in ascending order.
func (h *retryHead) spans() map[int][]span {
	slices.SortFunc(h.retries, func(a, b retry) int { return cmp.Compare(a.offset, b.offset) })
	spans := map[int][]span{}
	for _, r := range h.retries {
		spans[r.part] = appendSpan(spans[r.part], r.offset, r.acquired, r.failed, false)
	}
	return spans
}

// requeueDue replaces some due records of a retry shard by "returned" records in one transaction.
// It returns when the shard is to be read again.
func (q *Queue) requeueDue(ctx context.Context, shard logstore.Shard, now int64) (nextDue int64, err error) {
	head, err := q.v.readRetries(shard, now)
	if err != nil {
		return 0, fmt.Errorf("reading the retries of queue '%s': %w", q.t.Name, err)
	}
	if len(head.retries) == 0 {
		return head.nextDue, nil
	}
	var w entryWriter
	w.reset()
	back := map[int][]*returnedRecord{}
	for part, spans := range head.spans() {
		back[part] = w.returnedRecords(q, part, spans, now)
	}
	op, err := w.op(q.v.index)
	if err != nil {
		return 0, err
	}
	txn := head.removal(shard)
	txn.If, txn.Do = append(txn.If, q.t.Exists()), append(txn.Do, op)
	res, err := q.v.commit(ctx, txn)
	if err != nil {
		return 0, fmt.Errorf("retrying messages of queue '%s': %w", q.t.Name, err)
	}
	for part, records := range back {
		for _, r := range records {
			r.rec += res.Base(0)
		}
		q = q.comeBack(part, records)
	}
	q.nudge()
	q.v.trimSoon(q.Topic())
	return head.nextDue, nil
}

// purgeDelayed deletes the messages that wait for a retry, and returns their number.
func (q *Queue) purgeDelayed(ctx context.Context) (n int64, err error) {
	if q.Delayed() == 0 {
		return 0, nil
	}
	if err := q.v.awaitReadable(ctx); err != nil {
		return 0, err
	}
	for _, s := range q.v.retryShards(ofTopic(retryPrefix, q.t.ID)) {
		for left, _ := q.v.store.Live(s.shard); left > 0; {
			purged, err := q.purgeRetries(ctx, s.shard)
			if errors.Is(err, logstore.ErrConflict) {
				continue
			}
			if err != nil && !isOvertaken(err) {
				return n, err
			}
			if purged == 0 {
				break
			}
			n, left = n+purged, left-purged
		}
	}
	return n, nil
}

// purgeRetries deletes the first records of a retry shard together with their messages.
func (q *Queue) purgeRetries(ctx context.Context, shard logstore.Shard) (int64, error) {
	head, err := q.v.readRetries(shard, never)
	if err != nil || len(head.retries) == 0 {
		return 0, err
	}
	txn := head.removal(shard)
	for part, spans := range head.spans() {
		if q.retains() {
			break
		}
		ranges := make([]logstore.Range, len(spans))
		for i, sp := range spans {
			ranges[i] = logstore.Range{From: sp.first, To: sp.end}
		}
		messages, _ := q.latestRules().topic.Partition(int32(part)) // if the queue was deleted, the commit says so
		txn.Do = append(txn.Do, logstore.Delete(messages, ranges...))
	}
	if _, err := q.v.commit(ctx, txn); err != nil {
		return 0, err
	}
	return int64(len(head.retries)), nil
}
