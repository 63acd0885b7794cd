package queue

import (
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func (s *stand) requeueUnsent(q *Queue, n int) {
	s.t.Helper()
	h := s.holder("unsent")
	var leases []Lease
	for range n {
		_, _, err := q.Get(s.t.Context(), h, false, func(d *Delivery) { leases = append(leases, d.Lease) })
		s.check(err)
	}
	s.check(h.Requeue(s.t.Context(), leases, Undelivered))
}

// expectFlagged restarts cleanly, and expects the flag on these messages, but not on a new one.
func (s *stand) expectFlagged(bodies ...string) {
	s.t.Helper()
	s.publish("q", "new")
	s.check(s.v.Close(s.t.Context()))
	s.topics, s.v = s.open("n1")
	for _, body := range append(bodies, "new") {
		// Limits and pauses go by the count, so it must stay 0.
		if g := s.get("q", s.holder("h")); g.body != body || g.redelivered != (body != "new") || g.acquired != 0 {
			s.t.Errorf("got %+v in the place of %q", g, body)
		}
	}
}

func TestMessagesKeepTheRedeliveredFlagOfACrash(t *testing.T) {
	t.Parallel()
	for name, meanwhile := range map[string]func(s *stand){
		"unsent":  func(s *stand) { s.requeueUnsent(s.find("q"), 3) },
		"skipped": func(s *stand) { s.publish("q", "dropped"); s.dropAt(4) },
		"moved": func(s *stand) {
			s.requeueUnsent(s.find("q"), 3)
			moving := withGroups(s)
			moving.moveAt(1)
			moving.moveBack()
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStand(t)
			s.declare("q")
			s.publish("q", "settled", "a", "b", "c")
			s.settleNext("q")
			s.topics, s.v = s.open("n1") // as after a crash
			meanwhile(s)
			s.expectFlagged("a", "b", "c")
		})
	}
}

func TestAnAdoptionKeepsTheRedeliveredFlagOfASharesCrash(t *testing.T) {
	t.Parallel()
	for unsent := range 3 {
		s := newStand(t)
		tp := s.createAs(topic.ImplicitKafka, "q", 1)
		s.publish("q", "settled", "a", "b")
		txn, err := s.v.shares.begin(tp, "q", []int64{0})
		s.check(err)
		_, err = s.store.Commit(t.Context(), txn)
		s.check(err)
		shared := func() *Queue {
			share, err := s.v.shares.takenBy(tp, "q")
			s.check(err)
			q, err := s.v.queue(share)
			s.check(err)
			return q
		}
		member, lease := s.holder("member"), Lease{}
		_, _, err = shared().Get(t.Context(), member, false, func(d *Delivery) { lease = d.Lease })
		s.check(err)
		s.check(member.Settle(t.Context(), []Lease{lease}))
		s.topics, s.v = s.open("n1") // as after a crash
		s.requeueUnsent(shared(), unsent)
		s.declare("q")
		s.expectFlagged("a", "b")
		if _, isLeft := s.store.Get(redeliveryMarkKey(tp.ID, 0)); isLeft {
			t.Errorf("with %d unsent messages, the queue's mark is left", unsent)
		}
	}
}
