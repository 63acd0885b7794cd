package queue

import (
	"sync"

	"github.com/polylog-broker/polylog/viewlayer/queue/internal/replies"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// isForDirectReplies reports whether t is a queue of AMQP 0-9-1's direct reply-to. The reply queues
// of AMQP 1.0 are not auto-delete, and their consumers need claims.
func isForDirectReplies(t *topic.Topic) bool { return t.AutoDelete && topic.IsReplyName(t.Name) }

func (v *View) takesReplyOffers(t *topic.Topic) bool {
	return v.offerReply != nil && isForDirectReplies(t)
}

// ReceiveReply handles a request that SendReply has made on any node, and reports whether the
// consumer's connection has the reply. It waits for neither the log nor the client.
func (v *View) ReceiveReply(request []byte) bool {
	o, rec, timestamp, err := replies.Decode(request)
	if err != nil {
		return false
	}
	v.mu.Lock()
	q := v.queues[o.Queue]
	v.mu.Unlock()
	if q == nil || v.IsPaused(q.t) {
		return false
	}
	cs, d := q.localConsumers(), Delivery{Queue: q, Record: rec, Timestamp: timestamp, Offset: o.Next}
	if len(cs) != 1 || cs[0].replies == nil || !cs[0].replies.accept(o, d) {
		return false
	}
	q.t.CountUnstoredReply()
	v.counts.taken.Add(1)
	v.counts.settled.Add(1)
	q.end(topic.EndAcknowledged, topic.Handled, 1)
	return true
}

// replySink merges offered replies with the stored ones that the dispatcher delivers. It has its
// own lock, because the dispatcher holds the taking lock during commits.
type replySink struct {
	Sink

	mu       sync.Mutex // held during a delivery
	history  replies.History
	isClosed bool
}

func (s *replySink) accept(o replies.Offer, d Delivery) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isClosed || !s.history.MayAccept(o) || s.Reserve(1) == 0 || s.Sink.Deliver([]Delivery{d}) == 0 {
		return false
	}
	s.history.NoteAccepted(o.ID)
	return true
}

// Deliver passes stored replies on without their IDs, and drops the copies of accepted offers.
func (s *replySink) Deliver(ds []Delivery) (took int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for took < len(ds) {
		end := took + s.cutIDs(ds[took:])
		if end > took {
			took += s.Sink.Deliver(ds[took:end])
		}
		if took < end {
			s.Release(len(ds) - end)
			break
		}
		if took < len(ds) { // the next reply is a duplicate
			s.Release(1)
			took++
		}
	}
	if took > 0 {
		s.history.NoteStored(ds[took-1].Offset)
	}
	return took
}

// cutIDs removes the IDs up to the first duplicate, and returns its index, or len(ds).
func (s *replySink) cutIDs(ds []Delivery) int {
	for i := range ds {
		var id replies.ID
		if ds[i].Record, id = replies.CutID(ds[i].Record); s.history.WasAccepted(id) {
			return i
		}
	}
	return len(ds)
}

// refuseDirectReplies waits for an offer in progress, and refuses all later ones. s may be nil.
func (s *replySink) refuseDirectReplies() {
	if s != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.isClosed = true
	}
}
