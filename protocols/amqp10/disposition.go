package amqp10

import (
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// outcome is the effect of a delivery state on the message in its queue.
type outcome struct {
	kind outcomeKind
	why  queue.Why // the reason for a requeue
}

type outcomeKind uint8

const (
	accepted outcomeKind = iota
	discarded
	requeued
)

// outcomeOf translates a delivery state. A state that is not an outcome gives defaultOutcome.
func outcomeOf(state *wire.State) outcome {
	switch {
	case state.Kind == wire.Accepted:
		return outcome{kind: accepted}
	case state.Kind == wire.Rejected, state.UndeliverableHere:
		return outcome{kind: discarded}
	case state.DeliveryFailed:
		return outcome{requeued, queue.Rejected}
	}
	return outcome{requeued, queue.Nacked}
}

// disposition handles the client's outcome for a range of deliveries, which may belong to several
// links. Ids that are unknown or settled have no effect.
func (s *session) disposition(d *wire.Disposition) error {
	switch {
	case int32(d.Last-d.First) < 0:
		return raise(wire.InvalidField, "invalid disposition: last (%d) is before first (%d)", d.Last, d.First)
	case d.State.TxnID != nil:
		return s.settleIn(d)
	case !d.Settled && (d.State.Kind == wire.NoState || d.State.Kind == wire.Received):
		return nil
	}
	how := outcomeOf(&d.State)
	if how.kind == requeued {
		s.beforeRequeue()
	}
	annotations, err := annotationsOf(&d.State)
	if err == nil && !annotations.IsEmpty() {
		err = s.makeSpaceForAnnotations(how)
	}
	if err != nil {
		return err
	}
	isHeld := how.kind != requeued && !s.barrier.IsOpen()
	s.mu.Lock()
	o := &s.outgoing
	if d.Settled && annotations.IsEmpty() && !isHeld {
		defer s.mu.Unlock()
		o.written = leased(o.ledger.take(o.written, d.First, d.Last))
		s.noteOutcome(how, o.written)
		s.settleLocked(how, o.written)
		clear(o.written)
		o.written = o.written[:0]
		return nil
	}
	b := batch{outcome: how, entries: leased(o.ledger.take(nil, d.First, d.Last)), annotations: annotations}
	s.noteOutcome(how, b.entries)
	if !d.Settled { // the client settles second
		state := wire.State{Kind: d.State.Kind, DeliveryFailed: d.State.DeliveryFailed, UndeliverableHere: d.State.UndeliverableHere}
		b.answers = []wire.Disposition{{Role: wire.Sender, First: d.First, Last: d.Last, Settled: true, State: state}}
	}
	if len(b.entries) > 0 && isHeld {
		s.mu.Unlock()
		s.hold(b)
		return nil
	}
	defer s.mu.Unlock()
	if len(b.entries) > 0 {
		s.enqueue(b)
	} else if !d.Settled {
		s.sendLocked(&b.answers[0])
	}
	return nil
}

// makeSpaceForAnnotations waits for earlier outcomes, so that the settler and the barrier each keep
// at most one table in memory.
func (s *session) makeSpaceForAnnotations(how outcome) error {
	for how.kind != requeued && s.barrier.Await() != nil && s.c.Pause(amqpconn.RetryEvery) {
		s.c.NoteAlive()
	}
	return s.awaitSettled()
}

// annotationsOf returns what a state adds to its messages, or to their dead letters.
func annotationsOf(state *wire.State) (message.Table, error) {
	if state.Annotations.Len() == 0 {
		return message.Table{}, nil
	}
	annotations, err := message.AnnotationsTable(state.Annotations)
	if err != nil {
		return annotations, raise(wire.InvalidField, "the annotations of a modified message are invalid: %v", err)
	}
	return annotations.Clone(), nil
}

// takeUnsettled removes a range of deliveries from the ledger. The caller must end their leases.
// The error says why a transaction cannot settle the whole range.
func (s *session) takeUnsettled(first, last uint32) ([]unsettled, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	g := &s.outgoing.ledger
	entries := g.take(nil, first, last)
	switch {
	case int64(len(entries)) > int64(last-first):
	case g.hasReturned(first, last):
		return entries, raise(wire.PreconditionFailed, "the transaction settles a message that has already been requeued")
	case g.hasSkipped(first, last):
		return entries, sessionError{raise(wire.ResourceLimitExceeded,
			"a transaction cannot settle this message: it was delivered while the "+
				"connection was at its limit of %d unsettled stream messages", s.c.srv.limits.UnackedMax)}
	}
	return entries, nil
}
