package amqp10

import (
	"encoding/binary"
	"slices"

	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/selector"
)

// outgoing holds the sending state of a session. The session's lock guards it.
type outgoing struct {
	holder     *queue.Holder // nil until a consumer is attached
	consumers  map[*queue.Consumer]*consumer
	waiting    map[*consumer]struct{} // consumers that have credit, but were refused for another reason
	converter  message.AMQP10
	selectable *selector.Message // nil until a link has a filter

	ledger    ledger
	settler   settler
	unsettled int         // messages whose leases have not ended, whether in the ledger or not
	written   []unsettled // pre-settled messages, until afterSending

	stalled      []transmission // messages that wait for the client's window, in order
	stalledBytes int
	stalling     *budget.Account // counts the memory of stalled
}

// transmission is a message that is being written as frames.
type transmission struct {
	l       *link
	to      *consumer // nil for the broker's own reply
	lease   queue.Lease
	at      queue.Position
	settled bool
	begun   bool
	rest    [3][]byte // the unsent parts of the payload
	held    int       // size of the message's copy, if it is stalled
}

func (t *transmission) size() int { return len(t.rest[0]) + len(t.rest[1]) + len(t.rest[2]) }

func (t *transmission) entry() unsettled { return unsettled{lease: t.lease, consumer: t.to, at: t.at} }

// transmitSettled sends one of the broker's own messages, pre-settled. The caller has spent the
// link's credit, and holds the session's lock.
func (s *session) transmitSettled(l *link, payload []byte) {
	if !s.silent && !l.silent {
		s.c.out.End(s.appendOrHold(s.c.out.Begin(), &transmission{l: l, settled: true, rest: [3][]byte{payload}}))
	}
}

// appendOrHold appends the frames that fit in the client's window, and keeps a copy of the rest.
// The caller holds the session's lock and the writer's.
func (s *session) appendOrHold(b []byte, t *transmission) []byte {
	o, done := &s.outgoing, false
	if len(o.stalled) == 0 {
		if b, done = s.appendFrames(b, t); done {
			return b
		}
		if o.stalling == nil {
			o.stalling = s.c.srv.o.Store.Memory().Account(budget.Outgoing, func() {
				s.c.Post(func() error { return raise(wire.ResourceLimitExceeded, "%v", budget.ErrEvicted) })
			})
		}
		o.stalling.BeginIO()
	}
	kept := *t
	kept.rest, kept.held = [3][]byte{slices.Concat(t.rest[:]...)}, t.size()+sizeLeast
	o.stalled, o.stalledBytes = append(o.stalled, kept), o.stalledBytes+kept.held
	o.stalling.Set(o.stalledBytes)
	if t.to != nil {
		t.to.stalled++
	}
	return b
}

// appendFrames appends frames while the client's window is open, and reports whether the message is
// complete. A message gets its delivery id with its first frame, because clients allow no gaps.
func (s *session) appendFrames(b []byte, t *transmission) (_ []byte, done bool) {
	o := &s.outgoing
	for !done && s.remoteWindow > 0 {
		capacity := s.c.frameMax - wire.FrameHeaderSize - wire.TransferMax
		done = t.size() <= capacity
		frame := wire.Transfer{Handle: t.l.handle, Settled: t.settled, More: !done}
		var tag [4]byte
		if !t.begun {
			id := o.ledger.nextID()
			t.begun = true
			if !t.settled && t.to != nil && !t.to.browses {
				o.ledger.enter(t.entry(), s.c.srv.limits.UnackedMax)
			}
			binary.BigEndian.PutUint32(tag[:], id)
			frame.DeliveryID, frame.DeliveryTag, frame.MessageFormat = wire.Some(id), tag[:], wire.Some(0)
		}
		var mark int
		b, mark = wire.BeginFrame(b, wire.FrameAMQP, s.channel)
		b = frame.AppendTo(b)
		for i, part := range t.rest {
			n := min(len(part), capacity)
			b, t.rest[i], capacity = append(b, part[:n]...), part[n:], capacity-n
		}
		b = wire.EndFrame(b, mark, 0)
		s.nextOutgoingID++
		s.remoteWindow--
	}
	if done && t.settled && t.lease != (queue.Lease{}) {
		o.written = append(o.written, t.entry())
		s.c.FreedIDs.Note(t.lease) // before the client can see the message
	}
	return b, done
}

// afterSending settles the pre-settled messages that were written. The session's lock is held.
func (s *session) afterSending() {
	o := &s.outgoing
	s.settleLocked(outcome{kind: accepted}, o.written)
	clear(o.written)
	o.written = o.written[:0]
}

// windowOpened resumes sending after a flow.
func (s *session) windowOpened() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sendStalled()
}

// sendStalled writes the messages that waited for the client's window, and then wakes the
// consumers. The caller holds the session's lock.
func (s *session) sendStalled() {
	o := &s.outgoing
	for len(o.stalled) > 0 && s.remoteWindow > 0 && !s.silent {
		t := &o.stalled[0]
		if t.l.silent {
			s.settleLocked(outcome{kind: requeued, why: queue.Undelivered}, s.dropStalled(t.l))
			continue
		}
		before := t.size()
		b, done := s.appendFrames(s.c.out.Begin(), t)
		s.c.out.End(b)
		o.stalling.EndIO(before - t.size())
		if done {
			to := t.to
			o.stalledBytes -= t.held
			o.stalling.Set(o.stalledBytes)
			o.stalled[0] = transmission{}
			o.stalled = o.stalled[1:]
			if to != nil {
				to.stalled--
				to.answerFlow()
			}
		}
		if len(o.stalled) > 0 {
			o.stalling.BeginIO()
		}
	}
	s.afterSending()
	if len(o.stalled) == 0 && s.remoteWindow > 0 {
		s.wakeWaiting()
	}
}

// dropStalled discards the stalled messages of a link, or of all links if it is nil. It returns
// those that are not in the ledger. The caller holds the session's lock.
func (s *session) dropStalled(l *link) (unsent []unsettled) {
	s.outgoing.deleteStalled(func(t *transmission) bool {
		if l != nil && t.l != l {
			return false
		}
		if t.lease != (queue.Lease{}) && (t.settled || !t.begun) {
			unsent = append(unsent, t.entry())
		}
		return true
	})
	return unsent
}

// withdrawStalled discards the unsent messages that the link will read again from its stream, and
// returns their credit. The caller holds the session's lock.
func (to *consumer) withdrawStalled(from queue.Position) {
	to.s.outgoing.deleteStalled(func(t *transmission) bool {
		if t.to != to || t.begun || t.at.Partition != from.Partition || t.at.Offset < from.Offset {
			return false
		}
		to.stalled--
		to.credit = linkCredit{count: to.credit.count - 1, left: to.credit.left + 1}
		return true
	})
	to.answerFlow()
}

// deleteStalled discards the stalled messages for which f returns true.
func (o *outgoing) deleteStalled(f func(*transmission) bool) {
	if len(o.stalled) == 0 {
		return
	}
	o.stalled = slices.DeleteFunc(o.stalled, func(t transmission) bool {
		if !f(&t) {
			return false
		}
		o.stalledBytes -= t.held
		return true
	})
	o.stalling.Set(o.stalledBytes)
	if len(o.stalled) == 0 {
		o.stalling.EndIO(0)
	}
}
