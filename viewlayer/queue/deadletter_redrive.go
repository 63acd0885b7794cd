package queue

import (
	"cmp"
	"context"
	"errors"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Redriven counts the messages that a redrive moved, and those that it skipped for each reason.
type Redriven struct {
	Moved       int64 `json:"moved"`
	NoOrigin    int64 `json:"no_origin"`    // x-death names no other queue
	OtherOrigin int64 `json:"other_origin"` // excluded by the origin or reason filter
	OriginGone  int64 `json:"origin_gone"`
	OriginFull  int64 `json:"origin_full"`
	Invalid     int64 `json:"invalid,omitempty"` // the messages violate the schema of their origin queue
}

// Letters is a filter for the ready dead letters of a queue.
type Letters struct {
	Origin, Reason string    // from the latest x-death entry; empty matches any
	At             *Position // nil: anywhere
	Limit          int64
	// Before, if set, has an offset for each partition. Letters from there on are left alone, and so
	// are those of further partitions.
	Before []int64
}

// redrive is the progress of one call of RedriveLetters or DropLetters.
type redrive struct {
	Redriven
	Letters
	drops bool // drop the dead letters instead of moving them
	// chosen, if set, chooses the messages that are dropped, whether or not they are dead letters.
	chosen func(*item) bool
	below  int64        // stop at this offset; 0: at the end of the queue
	why    topic.Reason // reported in the metrics, together with how
	how    topic.EndOutcome

	part int
	left logstore.Range // the partition's remaining offsets

	targets map[topic.ID]*topic.Topic // of the current step
}

// Redrive moves up to limit ready dead letters to the tails of the queues that last dead-lettered
// them. Unless origin is empty, it moves only the dead letters from that queue. It leaves out
// letters that arrive after its start, so it ends even if they are all dead-lettered again. After
// an error, the counts cover the transactions known to have committed.
func (q *Queue) Redrive(ctx context.Context, origin string, limit int64) (Redriven, error) {
	return q.RedriveLetters(ctx, Letters{Origin: origin, Limit: limit})
}

// RedriveLetters is like Redrive, with more filters. The error is an *ArgumentError if no ready
// message is at the chosen position.
func (q *Queue) RedriveLetters(ctx context.Context, which Letters) (Redriven, error) {
	return redrive{Letters: which, why: topic.EndRedriven, how: topic.Handled}.run(ctx, q, "redrive")
}

// DropLetters deletes the dead letters that match a filter, and returns their number.
func (q *Queue) DropLetters(ctx context.Context, which Letters) (int64, error) {
	done, err := redrive{Letters: which, drops: true, why: topic.EndRemoved, how: topic.Dropped}.run(ctx, q, "drop")
	return done.Moved, err
}

func (r redrive) run(ctx context.Context, q *Queue, operation string) (Redriven, error) {
	if q.rules().stream {
		return Redriven{}, &StreamError{q.t.Namespace, q.t.Name, operation}
	}
	q, err := q.lockLatest(ctx)
	if err != nil {
		return Redriven{}, err
	}
	parts, ends := q.serviceOrder(), q.appendEnds(nil)
	if r.At != nil {
		parts = []int{r.At.Partition}
		_, err = q.mustBeReady(*r.At)
	}
	q.taking.unlock()
	if err != nil {
		return Redriven{}, q.goneOr(err)
	}
	for _, part := range parts {
		if r.Before != nil && part >= len(r.Before) {
			continue
		} else if r.Before != nil {
			ends[part] = min(ends[part], r.Before[part])
		}
		r.part, r.left = part, logstore.Range{To: min(ends[part], cmp.Or(r.below, never))}
		if r.At != nil {
			r.left = one(r.At.Offset)
		}
		for r.left.From < r.left.To && r.Moved < r.Limit {
			before := r
			err = q.v.store.AwaitRemote(ctx, func() error { return r.step(ctx, q) })
			if errors.Is(err, logstore.ErrConflict) {
				r, err = before, q.v.awaitLatest(ctx)
			}
			if err != nil {
				return before.Redriven, q.goneOr(err)
			}
		}
	}
	return r.Redriven, q.v.awaitReadable(ctx)
}

// step examines a bounded number of messages, and moves the eligible ones in one transaction.
func (r *redrive) step(ctx context.Context, q *Queue) error {
	q, err := q.lock(ctx)
	if err != nil {
		return err
	}
	defer q.taking.unlock()
	var d deaths
	defer d.reset()
	before := r.Moved
	r.targets = map[topic.ID]*topic.Topic{}
	w, err := r.collect(ctx, q, d.open(q.v))
	if err != nil || len(w) == 0 {
		return err
	}
	deadLetters := logstore.Txn{Do: r.keepTargets(q.v, nil)}
	if err := d.addTo(ctx, &deadLetters); err != nil {
		return err
	}
	if err = q.withdraw(ctx, r.part, w, deadLetters.Do, deadLetters.If...); err == nil {
		d.committed()
		q.end(r.why, r.how, r.Moved-before)
	} else if d.mustRepeat(err) {
		return logstore.ErrConflict
	}
	return err
}

// collect adds the dead letters of one step to the writer, and returns their offsets.
func (r *redrive) collect(ctx context.Context, q *Queue, p *deadLetterWriter) (withdrawal, error) {
	var read length
	w := withdrawal{}
	err := q.eachReady(r.part, r.left, func(it *item, of *requeuedRecord) error {
		r.left.From = it.offset
		if r.Moved == r.Limit || read.messages == takeMax || read.bytes > moveBytes || p.deadLetters.Bytes() > moveBytes {
			return errTxnFull
		}
		read = read.plus(lengthOf(it))
		count, err := r.judge(ctx, q, p, it)
		if err != nil {
			return err
		}
		r.left.From++
		if *count++; count == &r.Moved {
			w[of] = append(w[of], it.offset)
		}
		return ctx.Err()
	})
	if errors.Is(err, errTxnFull) || partition.IsRemote(err) && read.messages > 0 {
		return w, nil
	}
	if err == nil {
		r.left.From = r.left.To
	}
	return w, err
}

// judge decides what to do with a message, and adds it to the writer if it is to be moved. It
// returns the counter to increment.
func (r *redrive) judge(ctx context.Context, q *Queue, p *deadLetterWriter, it *item) (*int64, error) {
	switch {
	case r.chosen != nil && r.chosen(it):
		return &r.Moved, nil
	case r.chosen != nil:
		return &r.OtherOrigin, nil
	case q.t.Undelivered:
		return r.redriveUndelivered(ctx, q, p, it)
	}
	var deadLetter message.Delivered
	p.converter.KeepSections = true
	if err := p.converter.ToAMQP(it.rec, it.ts, message.Origin{}, &deadLetter); err != nil {
		return nil, err
	}
	return r.sendBack(ctx, q, p, &deadLetter)
}

// sendBack adds a dead letter for its origin queue, if possible. It returns the counter to
// increment.
func (r *redrive) sendBack(ctx context.Context, q *Queue, p *deadLetterWriter, deadLetter *message.Delivered) (*int64, error) {
	death, isDeadLetter := message.LastDeath(deadLetter)
	name, revived, ok := message.Revive(deadLetter)
	switch {
	case !isDeadLetter, !r.drops && (!ok || name == q.t.Name):
		return &r.NoOrigin, nil
	case !death.Matches(r.Origin, r.Reason):
		return &r.OtherOrigin, nil
	case r.drops:
		return &r.Moved, nil
	}
	return r.sendTo(ctx, q, p, name, &revived)
}

// sendTo adds a message for the named queue, and returns the counter to increment.
func (r *redrive) sendTo(ctx context.Context, q *Queue, p *deadLetterWriter, name string, m *message.Published) (*int64, error) {
	t, err := q.v.topics.FindQueue(q.t.Namespace, name)
	if isUnknown(err) || err == nil && t.IsReadOnly() {
		return &r.OriginGone, nil // any publisher can write an x-death that names the broker's topics
	}
	if err != nil {
		return nil, err
	}
	return r.addFor(ctx, p, []*topic.Topic{t}, m)
}

// addFor adds a message for all the given queues or for none, and returns the counter to increment.
func (r *redrive) addFor(ctx context.Context, p *deadLetterWriter, to []*topic.Topic, m *message.Published) (_ *int64, err error) {
	for _, t := range to {
		// A drop-head queue counts as full too: the dead letters would push other messages out.
		if t.Overflow != topic.Unlimited && p.fills[t.ID] == nil {
			if p.fills[t.ID], err = p.v.fillOf(ctx, p.v.states.of(t), exactly); err != nil {
				return nil, err
			}
		}
		if !p.deadLetters.Conforms(t, m) {
			return &r.Invalid, nil
		}
		if capacity := p.fills[t.ID]; t.Importing || capacity != nil && !capacity.fits(len(m.Body)) {
			return &r.OriginFull, nil
		}
	}
	if f, err := p.add(to, m, fateSent); err != nil || f != fateSent {
		return &r.OriginFull, err
	}
	for _, t := range to {
		r.targets[t.ID] = t
	}
	return &r.Moved, nil
}
