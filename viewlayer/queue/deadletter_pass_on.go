package queue

import (
	"context"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A full queue with the overflow reject-publish-dlx passes a dead letter on to its own dead-letter
// exchange, as it does with a message that a client publishes. This happens in the transaction that
// first dead-letters the message.

// refusals tracks the dead letters that full target queues have dead-lettered again.
type refusals struct {
	deaths []deathRun // to be counted when the transaction has succeeded

	// These are the counts of dead letters and deaths before the current message.
	deadLettersBefore, deathsBefore int
	// forwarders holds the queues that have already forwarded the current message. Each does so only
	// once, or full queues that dead-letter to each other would duplicate it on every path.
	forwarders map[topic.ID]bool
}

func (r *refusals) begin(deadLetters int) {
	r.deadLettersBefore, r.deathsBefore = deadLetters, len(r.deaths)
	clear(r.forwarders)
}

// undo removes the deaths of a message that could not be dead-lettered.
func (r *refusals) undo() { r.deaths = r.deaths[:r.deathsBefore] }

// handleFullTargets handles the full target queues of the dead letter in p.route, and returns its
// fate. sent means that other targets accepted it. Each full target either dead-letters it again or
// causes a copy to be kept in __undelivered. Kept copies are counted for their targets, except the
// copy whose fate the function returns.
func (p *deadLetterWriter) handleFullTargets(ctx context.Context, from *Queue, full []*topic.Topic, sent bool) (fate, error) {
	var forwarders []*Queue
	var missed []deathRun
	for _, t := range full {
		q, err := p.v.queue(t)
		if err != nil {
			return 0, err
		}
		if q.rules().passesRefusedOn() {
			forwarders = append(forwarders, q)
			continue
		}
		k := keptFrom(from, keptTargetFull, t.Name, fateTargetFull)
		k.dropped = k.dropped || q.rules().deadLetters.dropsUndelivered
		f, err := p.finalIfPartial(p.keep(ctx, k, &p.route.Message))
		if err != nil {
			return 0, err
		}
		missed = append(missed, deathRun{q, message.MaxLength, f, 1})
	}
	passed, err := p.passOn(ctx, forwarders)
	f := fateCycle // every target has already forwarded this message
	if sent || passed {
		f = fateSent
	} else if len(missed) > 0 {
		f, missed = missed[0].fate, missed[1:]
	}
	p.refusals.deaths = append(p.refusals.deaths, missed...)
	return f, err
}

// finalIfPartial turns errTxnFull into fateTooLarge if the transaction already has a dead letter
// for this message, because the message can then no longer be deferred to the next transaction.
func (p *deadLetterWriter) finalIfPartial(f fate, err error) (fate, error) {
	if p.deadLetters.Len() > p.refusals.deadLettersBefore {
		return orTooLarge(f, err)
	}
	return f, err
}

// passOn dead-letters the message in p.route again on behalf of each full target, and counts the
// outcome for that target. It reports whether any target did so.
func (p *deadLetterWriter) passOn(ctx context.Context, full []*Queue) (passed bool, err error) {
	r, refused := &p.refusals, (*item)(nil)
	for _, q := range full {
		t, rules := q.t, q.rules()
		if r.forwarders[t.ID] {
			continue
		}
		if refused == nil {
			if refused = asItem(&p.route.Message, p.now); refused == nil {
				return false, nil
			}
		}
		if r.forwarders == nil {
			r.forwarders = map[topic.ID]bool{}
		}
		r.forwarders[t.ID], passed = true, true
		f := fateTooLarge
		if p.write(&rules.deadLetters, q, 0, refused, message.MaxLength) {
			f, err = p.finalIfPartial(p.deliver(ctx, q, false))
		}
		if err != nil {
			return false, err
		}
		r.deaths = append(r.deaths, deathRun{q, message.MaxLength, f, 1})
	}
	return passed, nil
}

// asItem converts a dead letter to its stored form, or returns nil if that fails. Only the body is
// shared with the argument.
func asItem(deadLetter *message.Published, now int64) *item {
	head, b := *deadLetter, record.NewBuilder()
	head.Body = nil
	if new(message.Converter).AppendAMQP(b, now, &head) != nil {
		return nil
	}
	batch, err := b.Build()
	if err != nil {
		return nil
	}
	it := batch.Iter(nil)
	it.Next()
	stored := &item{rec: it.Record(), ts: now}
	if len(deadLetter.Body) > 0 {
		stored.rec.Value = deadLetter.Body
	}
	return stored
}
