package amqpconn

import (
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// queueSetMax bounds a queueSet. A longer list means all queues.
const queueSetMax = 8

// queueSet lists the queues whose settlements may not be ordered yet.
type queueSet []topic.ID

func (s *queueSet) add(id topic.ID) {
	if !s.mayHave(id) {
		*s = append(*s, id)
	}
}

func (s queueSet) mayHave(id topic.ID) bool { return len(s) > queueSetMax || slices.Contains(s, id) }

// Requeues decides when a channel's requeues and publishes must wait for each other, because they
// are committed separately (docs/internals/amqp.md#the-order-of-requests). Only the reader uses it.
type Requeues struct {
	queues queueSet
	// mayBeRefused says that a publish since the last requeue went to a queue that refuses messages
	// while it is full.
	mayBeRefused bool
}

// MayRefusePublishes reports whether a requeue could fill a queue ahead of an earlier publish. The
// caller then waits for its publishes before it requeues.
func (r *Requeues) MayRefusePublishes() bool { return r.mayBeRefused }

// Note records a requeue. A delivery from a stream has no lease, and does not count.
func (r *Requeues) Note(l queue.Lease) {
	if l == (queue.Lease{}) {
		return
	}
	r.mayBeRefused = false
	r.queues.add(l.Queue().Topic().ID)
}

// NoteEntries is like Note, for the entries of a ledger.
func (r *Requeues) NoteEntries(es []Entry) {
	for i := range es {
		r.Note(es[i].lease)
	}
}

// NotePublish records a publish, and reports whether it must wait for the earlier requeues. It
// could be delivered before a message that was requeued to the same queue, or take that message's
// room in a queue that refuses messages while it is full.
func (r *Requeues) NotePublish(to *exchange.Route) (waits bool) {
	for _, t := range to.Queues {
		mayRefuse := t.Overflow == topic.RejectPublish
		r.mayBeRefused = r.mayBeRefused || mayRefuse
		waits = waits || len(r.queues) > 0 && mayRefuse || r.queues.mayHave(t.ID)
	}
	return waits
}

// NoteOrdered records that all requeues so far are ordered.
func (r *Requeues) NoteOrdered() { r.queues = r.queues[:0] }
