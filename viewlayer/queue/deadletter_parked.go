package queue

import (
	"context"
	"errors"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A queue with the at-least-once dead-letter strategy parks the dead letters that cannot be
// delivered yet in a shard of its own. The Expirer retries them.

const (
	parkedPrefix = "parked/"
	// Retries are parkedPause ms apart, plus 1 ms per parkedPerMilli letters that are still parked.
	// This bounds the CPU time spent on undeliverable letters.
	parkedPause    = 1000
	parkedPerMilli = 10
)

// creatingParked returns the operation that creates the shard for parked messages, if the queue
// needs one.
func (d *deadLetterState) creatingParked(t *topic.Topic) []logstore.Op {
	if r, err := rulesOf(t, d.v.requeue); err != nil || !r.deadLetters.atLeastOnce {
		return nil
	}
	return []logstore.Op{logstore.CreateShard(ofTopic(parkedPrefix, t.ID))}
}

func (d *deadLetterState) deletingParked(t *topic.Topic) []logstore.Op {
	sh, ok := d.parkedShard(t)
	if !ok {
		return nil
	}
	return []logstore.Op{logstore.DropShard(sh), logstore.Remove(ofTopic(parkedPrefix, t.ID))}
}

func (d *deadLetterState) parkedShard(t *topic.Topic) (sh logstore.Shard, ok bool) {
	raw, ok := d.v.store.Get(ofTopic(parkedPrefix, t.ID))
	if !ok {
		return 0, false
	}
	sh, err := logstore.ParseShardValue(raw)
	return sh, err == nil
}

func (d *deadLetterState) countParked(t *topic.Topic) (n int64) {
	if sh, ok := d.parkedShard(t); ok {
		n, _ = d.v.store.Live(sh) // a deleted topic counts as empty
	}
	return n
}

// park adds p.deadLetter to the parked dead letters of its queue.
func (p *deadLetterWriter) park(q *Queue) (fate, error) {
	sh, ok := p.v.deadLetters.parkedShard(q.t)
	if !ok {
		return fateUnroutable, nil // the queue was deleted, which the commit reports
	}
	return p.add([]*topic.Topic{{Shards: []logstore.Shard{sh}}}, &p.deadLetter, fateParked)
}

func (q *Queue) purgeParked(ctx context.Context) error {
	sh, ok := q.v.deadLetters.parkedShard(q.t)
	if !ok {
		return nil
	}
	_, next, err := q.v.store.Bounds(sh)
	if err == nil {
		_, err = q.v.commit(ctx, logstore.Txn{Do: []logstore.Op{logstore.TrimBefore(sh, next)}})
	}
	return q.goneOr(err)
}

// resendParked tries each parked dead letter once.
func (q *Queue) resendParked(ctx context.Context) error {
	sh, ok := q.v.deadLetters.parkedShard(q.t)
	if !ok {
		return nil
	}
	from, end, err := q.v.store.Bounds(sh)
	for err == nil && from < end {
		from, err = q.resendSome(ctx, sh, from, end)
	}
	return q.goneOr(err)
}

// resendSome sends parked dead letters in one transaction, and returns the offset at which to
// continue.
func (q *Queue) resendSome(ctx context.Context, sh logstore.Shard, from, end int64) (next int64, err error) {
	var d deaths
	defer d.reset()
	sent, next, err := d.open(q.v).resend(ctx, q, sh, from, end)
	if err != nil || len(sent) == 0 {
		return next, err
	}
	txn := logstore.Txn{Wait: logstore.Relaxed}
	for _, r := range sent { // a second Expirer may have sent any of the dead letters
		txn.If = append(txn.If, logstore.Live(sh, r.From))
	}
	txn.Do = []logstore.Op{logstore.Delete(sh, mergeRanges(sent)...)}
	if err := d.addTo(ctx, &txn); err != nil {
		return 0, err
	}
	if _, err = q.v.store.Commit(ctx, txn); errors.Is(err, logstore.ErrConflict) || d.mustRepeat(err) {
		return from, nil
	}
	if err == nil {
		d.committed()
	}
	return next, err
}

// resend adds the parked dead letters that have targets now, and returns a range for each of them.
func (p *deadLetterWriter) resend(ctx context.Context, q *Queue, sh logstore.Shard, from, end int64) (sent []logstore.Range, next int64, err error) {
	for it, err := range p.finder.between(p.v.store, sh, from, end) {
		if err == nil {
			p.deadLetter, err = p.converter.Again(it.rec, it.ts, message.Origin{})
		}
		if err != nil {
			return nil, 0, err
		}
		if len(sent) == takeMax || p.deadLetters.Bytes() > moveBytes {
			return sent, it.offset, nil
		}
		switch f, err := p.send(ctx, q, true); {
		case errors.Is(err, errTxnFull):
			return sent, it.offset, nil
		case err != nil:
			return nil, 0, err
		case f == fateSent:
			sent = append(sent, one(it.offset))
		}
	}
	return sent, end, nil
}
