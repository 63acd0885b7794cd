package queue

import (
	"testing"

	"github.com/polylog-broker/polylog/logstore"
)

func TestQuestionsAboutOneQueueReadNoClaimsOfOthers(t *testing.T) {
	t.Parallel()
	s, bytesRead := newCountingStand(t)
	s.declare("eta")
	s.declare("delay")
	worker := s.holder("worker")
	hold := func(queue string, n int) {
		for range n {
			s.publish(queue, "job")
			s.get(queue, worker)
		}
	}
	const others, claimBytes = 300, 200
	for range 3 {
		hold("eta", others/3)
		hold("delay", 1)
	}
	q, ctx := s.find("delay"), t.Context()
	ask := func() {
		u, err := q.Unsettled(ctx)
		s.check(err)
		layouts, err := s.v.Layouts(ctx, q.t)
		s.check(err)
		backlogs, err := s.v.unsettled(ctx, q.t)
		s.check(err)
		claimed, err := (&expiry{v: s.v}).hasClaims(ctx, q.t)
		s.check(err)
		if u.Unacknowledged() != 3 || layouts[0].At(2).State != StateHeld || !backlogs[q.t.ID][0].covers(2) || !claimed {
			t.Errorf("three messages are held, and the answers are %v, %v, %v and %v", u, layouts, backlogs, claimed)
		}
	}
	ask()
	if read := bytesRead(ask); read > others*claimBytes/4 {
		t.Errorf("four questions about 3 claims have read %d bytes", read)
	}
}

func TestTheDirectoryForgetsSettledClaims(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	worker := s.holder("worker")
	for _, name := range []string{"a", "b", "asked"} {
		s.declare(name)
	}
	for range sparePlaces {
		for _, name := range []string{"a", "b"} {
			s.publish(name, "job")
			s.get(name, worker)
		}
	}
	expect := func(places int64) {
		t.Helper()
		_, err := s.find("asked").Unsettled(t.Context())
		if s.check(err); s.v.directory.size != places {
			t.Errorf("the directory has %d places, want %d", s.v.directory.size, places)
		}
	}
	s.check(s.store.AwaitDurable(t.Context()))
	expect(2 * sparePlaces)
	for _, c := range worker.all() {
		_, err := s.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.Delete(s.v.index, one(c.rec))}})
		s.check(err)
	}
	expect(0)
}
