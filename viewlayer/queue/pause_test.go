package queue

import (
	"slices"
	"testing"
)

func TestAPausedQueueDeliversOnlyWhatComesBack(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q")
	s.publish("q", "a", "b", "c", "d")
	h := s.holder("worker")
	a, _ := s.get("q", h), s.get("q", h)
	s.check(s.find("q").Pause(t.Context()))
	s.check(h.Requeue(t.Context(), []Lease{a.lease}, Nacked))
	u, err := s.find("q").Unsettled(t.Context())
	if want := []Holding{{"worker", "n1", 1}}; err != nil || !slices.Equal(u.Held, want) || u.Requeued != 1 {
		t.Errorf("unsettled: %+v, %v", u, err)
	}
	s.expectDrained("q", "a")

	s.topics, s.v = s.open("n1")
	if !s.v.IsPaused(s.find("q").Topic()) || s.ready("q") != 3 {
		t.Errorf("after a restart the queue is not paused, or has %d ready", s.ready("q"))
	}
	s.expectDrained("q", "b")
	s.check(s.find("q").Resume(t.Context()))
	s.expectDrained("q", "c", "d")

	s.check(s.find("q").Pause(t.Context()))
	_, err = s.v.Delete(t.Context(), "/", "q", "", false, false)
	if err != nil || s.store.Count(pausePrefix) > 0 {
		t.Errorf("the pause outlives its queue: %v", err)
	}
}

func TestMessagesOfAPausedQueueExpire(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q", argMessageTTL, 10_000)
	s.publish("q", "a")
	s.check(s.find("q").Pause(t.Context()))
	s.clock.Add(10_000)
	if n := s.ready("q"); n != 0 {
		t.Errorf("%d are ready", n)
	}
}

func TestAPauseHoldsOnAllNodes(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, "n1", "n2")
	a, b := c.nodes["n1"], c.nodes["n2"]
	a.declare("q")
	to := newSink(0)
	b.consume("q", b.holder("b"), to, true)
	a.check(a.find("q").Pause(t.Context()))
	a.publish("q", "a")
	c.passed(b)
	b.expectDrained("q")
	if got := to.take(); len(got) > 0 {
		t.Fatalf("delivered during the pause: %v", got)
	}
	a.check(a.find("q").Resume(t.Context()))
	to.await(t, "the message", func() bool { return len(to.got) == 1 })
}
