package queue

import (
	"testing"
	"time"
)

// sweepAfter advances the clock, sweeps, and returns how many objects the next sweep will visit.
func (s *stand) sweepAfter(d time.Duration) (listed int) {
	s.t.Helper()
	s.clock.Add(d.Milliseconds())
	_, err := s.v.Sweep(s.t.Context())
	s.check(err)
	return len(s.v.sweeps.holders.items) + len(s.v.sweeps.queues.items)
}

// holdQuietly takes a message, and sweeps until neither its holder nor its queue is visited.
func (s *stand) holdQuietly(args ...any) (timedOut *int, lease Lease, h *Holder) {
	s.t.Helper()
	s.declare("q", args...)
	s.publish("q", "a")
	timedOut = new(int)
	h = s.v.NewHolder("h", func(*Queue, *Consumer) { *timedOut++ })
	lease = s.get("q", h).lease
	s.sweepAfter(0)
	if listed := s.sweepAfter(0); listed > 0 {
		s.t.Fatalf("the sweep still visits %d idle objects", listed)
	}
	return timedOut, lease, h
}

func TestADistantConsumerTimeoutEndsOnTime(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	const timeout = 10*time.Minute + 30*time.Second
	timedOut, _, _ := s.holdQuietly("x-consumer-timeout", int(timeout.Milliseconds()))
	for held := time.Second; held < timeout; held += time.Second {
		if s.sweepAfter(time.Second); *timedOut > 0 {
			t.Fatalf("the message timed out after %v", held)
		}
	}
	if s.sweepAfter(time.Second); *timedOut != 1 {
		t.Errorf("%d messages timed out, want 1", *timedOut)
	}
}

func TestAShorterConsumerTimeoutReachesIdleHoldersAtOnce(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	timedOut, _, _ := s.holdQuietly("x-queue-type", "quorum")
	s.setPolicy("consumer-timeout", 1000)
	if s.sweepAfter(time.Second); *timedOut != 1 {
		t.Errorf("%d messages timed out, want 1", *timedOut)
	}
}

func TestAQueueIsUnloadedSoonAfterItsLastAck(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	_, lease, h := s.holdQuietly()
	s.check(h.Settle(s.t.Context(), []Lease{lease}))
	if s.sweepAfter(time.Second); len(s.v.queues) > 0 {
		t.Errorf("%d queues are still loaded", len(s.v.queues))
	}
}
