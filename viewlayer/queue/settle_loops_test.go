package queue

import (
	"slices"
	"testing"
	"time"
)

// bounce takes the queue's ready messages and requeues them, so many times with a pause before
// each.
func (s *stand) bounce(h *Holder, times int, pause time.Duration) {
	for range times {
		s.clock.Add(pause.Milliseconds())
		s.check(h.Requeue(s.t.Context(), s.holdAll("q", h), Nacked))
		s.check(s.store.AwaitDurable(s.t.Context()))
	}
}

func (s *stand) expectLoops(want ...Loop) {
	s.t.Helper()
	if got := s.v.Loops(); !slices.Equal(got, want) {
		s.t.Fatalf("the loops are %+v, want %+v", got, want)
	}
}

func TestAMessageThatIsReturnedForMinutesIsALoop(t *testing.T) {
	t.Parallel()
	for name, args := range map[string][]any{"in place": nil, "at the tail": {"x-requeue", "tail"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newStand(t)
			s.declare("q", args...)
			s.publish("q", "a", "b")
			h := s.holder("h")
			s.bounce(h, 20, 0)
			s.expectLoops() // many returns in no time
			s.bounce(h, 12, 10*time.Second)
			s.expectLoops(Loop{"/", "q", Position{0, 0}, 32, 2 * time.Minute})
			s.clock.Add(loopQuietMillis + 1)
			s.expectLoops()
			s.bounce(h, 2, time.Second)
			s.expectLoops() // it begins again
		})
	}
}

func TestASlowLoopEndsWithItsMessage(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q")
	s.publish("q", "a")
	h := s.holder("h")
	s.bounce(h, loopRequeues-1, 5*time.Minute)
	s.expectLoops()
	s.bounce(h, 1, 5*time.Minute)
	s.clock.Add(10 * 60_000)
	s.expectLoops(Loop{"/", "q", Position{0, 0}, loopRequeues, (loopRequeues - loopFollowed) * 5 * time.Minute})
	s.settleNext("q")
	s.expectLoops()
}

func TestMessagesThatAreEachReturnedBrieflyAreNoLoop(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q", "x-ack-policy", "retain")
	h := s.holder("h")
	for range 15 {
		s.publish("q", "a")
		s.bounce(h, 2*loopRequeues, time.Second)
		s.expectLoops()
		s.settleNext("q")
	}
}
