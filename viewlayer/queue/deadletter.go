package queue

import (
	"context"
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A message dies when it is rejected, expires, is pushed out by a length limit or exceeds the
// delivery limit. The transaction that removes it also appends its dead letters, so after any crash
// the message is in its queue or in the targets (docs/internals/decisions/0033-dead-letters.md).

type deadLettering struct {
	exchange    []byte // nil: messages that die are dropped
	routingKey  []byte // nil: keep the original routing key
	atLeastOnce bool   // letters that cannot be delivered are parked, see deadletter_parked.go

	dropsUndelivered bool // see undelivered.go
}

func readDeadLetterExchange(a *arguments, name string, r *rules) {
	r.deadLetters.exchange = a.shortText(name)
}

func readDeadLetterKey(a *arguments, name string, r *rules) {
	r.deadLetters.routingKey = a.shortText(name)
	if r.deadLetters.exchange == nil {
		a.refuse(name, "it needs x-dead-letter-exchange")
	}
}

func readDeadLetterStrategy(a *arguments, name string, r *rules) {
	r.deadLetters.atLeastOnce = a.word(name, "at-most-once", "at-least-once") == "at-least-once" && r.deadLetters.exchange != nil
}

// ReusesKeys implements exchange.Gate.
func (v *View) ReusesKeys(t *topic.Topic) bool {
	if !hasRules(t) {
		return false
	}
	r, err := rulesOf(t, v.requeue)
	return err == nil && r.deadLetters.exchange != nil && r.deadLetters.routingKey == nil
}

// deaths collects the messages that die in one transaction. The zero value is empty.
type deaths struct {
	runs   []deathRun
	writer *deadLetterWriter // nil until a message needs a dead letter
	// whole is set for a client's transaction, which must not be split into several.
	whole  bool
	memory *budget.Reservation // for reading the messages; see finder.memory

	annotations message.Table // see message.Death
}

// deathRun counts consecutive messages with the same fate.
type deathRun struct {
	q      *Queue
	reason message.Reason
	fate   fate
	n      int64
}

// errTxnFull means that a message has to wait for the next transaction. The first message of a
// transaction never gets it.
var errTxnFull = errors.New("the transaction has no room for more dead letters")

// add records that a message died, and writes its dead letter.
func (d *deaths) add(ctx context.Context, q *Queue, part int, it *item, reason message.Reason) error {
	return d.addBy(ctx, &q.rules().deadLetters, q, part, it, reason)
}

// addBy is like add, but uses the given configuration. The item may be nil if no dead letter or
// kept copy is needed.
func (d *deaths) addBy(ctx context.Context, deadLetters *deadLettering, q *Queue, part int, it *item, reason message.Reason) (err error) {
	if d.writer != nil && !d.whole && d.writer.deadLetters.Bytes() > moveBytes {
		return errTxnFull
	}
	if it != nil && (deadLetters.exchange != nil || reason == message.DeliveryLimit) {
		p := d.open(q.v)
		p.requeuedWith = q.annotationsOf(it.rec, Position{part, it.offset})
		defer func() { p.requeuedWith = nil }()
	}
	f := fateNoExchange
	if deadLetters.exchange != nil {
		f, err = d.open(q.v).sendDead(ctx, deadLetters, q, part, it, reason, deadLetters.atLeastOnce)
	} else if it != nil && reason == message.DeliveryLimit {
		f, err = d.open(q.v).keepStored(ctx, q, part, it, keptDeliveryLimit, fateNotKept)
	}
	if err == nil && deadLetters.atLeastOnce && f != fateSent && f != fateTooLarge {
		f, err = d.writer.park(q)
	} else if err == nil && f == fateTooLarge && deadLetters.exchange != nil {
		f, err = d.writer.keepStored(ctx, q, part, it, keptTooLarge, fateTooLarge)
	}
	if err == nil {
		d.note(q, reason, f)
	}
	return err
}

// addRefused notes a message that a full queue has refused. Its dead letter is never parked, or the
// queue would grow without bound.
func (d *deaths) addRefused(ctx context.Context, q *Queue, it *item) (err error) {
	f := fateRefused
	if r := q.rules(); r.passesRefusedOn() {
		f, err = d.open(q.v).sendDead(ctx, &r.deadLetters, q, 0, it, message.MaxLength, false)
	}
	if err == nil {
		d.note(q, message.MaxLength, f)
	}
	return err
}

func (d *deaths) note(q *Queue, reason message.Reason, f fate) {
	if last := len(d.runs) - 1; last < 0 || d.runs[last] != (deathRun{q, reason, f, d.runs[last].n}) {
		d.runs = append(d.runs, deathRun{q, reason, f, 0})
	}
	d.runs[len(d.runs)-1].n++
}

// addHeld is like add for a claimed message. It reads the message only if it must be copied.
func (d *deaths) addHeld(ctx context.Context, c *claim, offset int64, reason message.Reason) error {
	q, deadLetters := c.q, &c.q.rules().deadLetters
	if deadLetters.exchange == nil && (reason != message.DeliveryLimit || !q.keepsAtLimit()) {
		return d.addBy(ctx, deadLetters, q, c.part, nil, reason)
	}
	it, err := d.open(q.v).finder.find(q.v.store, c.shard, offset)
	if partition.IsRemote(err) && len(d.runs) > 0 && !d.whole {
		return errTxnFull // commit the earlier dead letters now, so they need not stay cached
	}
	if err != nil && !isDeleted(q.goneOr(err)) {
		return fmt.Errorf("reading queue '%s' for a dead letter: %w", q.t.Name, err)
	}
	if it == nil {
		return nil // the message was deleted while it was unacknowledged
	}
	return d.addBy(ctx, deadLetters, q, c.part, it, reason)
}

func (d *deaths) open(v *View) *deadLetterWriter {
	if d.writer == nil {
		d.writer = v.deadLetters.openWriter()
		d.writer.finder.memory, d.writer.finder.patient = d.memory, d.whole
	}
	d.writer.annotations = d.annotations
	return d.writer
}

// conditions returns the conditions for storing the dead letters. Call it before appendOps. If a
// condition fails, the caller collects the deaths again.
func (d *deaths) conditions(ctx context.Context) ([]logstore.Condition, error) {
	if d.writer == nil {
		return nil, nil
	}
	return d.writer.deadLetters.ApplyCutovers(ctx, d.writer.v.store)
}

// addTo appends the conditions and the operations of the dead letters to those of a transaction.
func (d *deaths) addTo(ctx context.Context, txn *logstore.Txn) error {
	conditions, err := d.conditions(ctx)
	if err == nil {
		txn.If = append(txn.If, conditions...)
		txn.Do, err = d.appendOps(txn.Do)
	}
	return err
}

// appendOps appends the operations that store the dead letters.
func (d *deaths) appendOps(ops []logstore.Op) ([]logstore.Op, error) {
	if d.writer == nil {
		return ops, nil
	}
	return d.writer.deadLetters.AppendOps(d.writer.appendOrigins(ops))
}

// mustRepeat reports whether a commit has failed because a target was deleted, or because the disk
// has no space for undelivered messages. The caller then collects the deaths again.
func (d *deaths) mustRepeat(err error) bool {
	p := d.writer
	if p == nil {
		return false
	}
	if isDiskFull(err) && len(p.origins) > 0 {
		p.v.keeping.pause()
		return true
	}
	_, unknown := errors.AsType[*logstore.UnknownShardError](err)
	return unknown && p.deadLetters.DropDeleted(p.v.store)
}

// committed counts the deaths, and empties d.
func (d *deaths) committed() {
	for _, run := range d.runs {
		run.q.countDeaths(run.reason, run.fate, run.n)
	}
	if p := d.writer; p != nil {
		for _, run := range p.refusals.deaths {
			run.q.countDeaths(run.reason, run.fate, run.n)
		}
		p.v.trimSoon(p.deadLetters.Limited()...)
	}
	d.reset()
}

func (d *deaths) reset() {
	if d.writer != nil {
		d.writer.close()
	}
	clear(d.runs)
	d.runs, d.writer, d.annotations = d.runs[:0], nil, message.Table{}
}

// planRejects collects the dead letters for the messages of a claim that this settlement rejects.
func (h *Holder) planRejects(ctx context.Context, end *claimEnd, how *settlement) error {
	c := end.c
	for k, i := range c.touched {
		if !how.discard && !how.rejected[Lease{c, i}] {
			continue
		}
		if !how.discard {
			h.deaths.annotations = how.annotated[Lease{c, i}]
		}
		switch err := h.addDeath(ctx, c, &c.held[i], message.Rejected, how); {
		case err == nil:
			end.died++
		case !errors.Is(err, errTxnFull):
			return err
		case how.discard:
			c.postpone(k)
			return nil
		default:
			return &logstore.LimitError{What: "rejected messages of this size in a transaction", Got: len(how.rejected), Max: h.deaths.writer.deadLetters.Len()}
		}
	}
	return nil
}
