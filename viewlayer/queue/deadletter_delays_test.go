package queue

import (
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestADelayQueueIsKnownByItsNameAfterAnEmptyGet(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("target")
	for origin, want := range map[string]bool{"jobs.delay": true, "wait-5s": true, "awaiting-payment": false} {
		s.declare(origin, lettersTo("target", argMessageTTL, 1)...)
		s.find(origin).t.Count(topic.GotNothing, 1)
		death := &message.DeathSummary{Queue: origin, Reason: message.Expired.String()}
		if got := s.v.HasOnlyWaited(s.find("target").t, death); got != want {
			t.Errorf("a message from %s has only waited: %t", origin, got)
		}
	}
}

func TestAWorkerThatPollsIsKnownAfterARestart(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		isWorker bool
		use      func(*stand, *Holder)
	}{
		"an empty get": {true, func(s *stand, h *Holder) { s.tryGet("work", h) }},
		"an ack": {true, func(s *stand, h *Holder) {
			s.publish("work", "job")
			s.check(h.Settle(s.t.Context(), []Lease{s.get("work", h).lease}))
		}},
		"an operator's look": {false, func(s *stand, h *Holder) {
			s.publish("work", "job")
			s.get("work", h)
			s.check(h.Close(s.t.Context(), ChannelClosed))
		}},
	} {
		s := newStand(t)
		s.declare("work")
		c.use(s, s.holder("worker"))
		_, err := s.v.Sweep(t.Context())
		s.check(err)

		_, restarted := s.open("n2")
		death := &message.DeathSummary{Queue: "timer", Reason: message.Expired.String()}
		if got := restarted.HasOnlyWaited(findIn(t, restarted, "work").t, death); got != c.isWorker {
			t.Errorf("after %s, a job has only waited: %t", name, got)
		}
		fromWork := &message.DeathSummary{Queue: "work", Reason: death.Reason}
		if c.isWorker && !restarted.HasOnlyWaited(findIn(t, restarted, "work").t, fromWork) {
			t.Errorf("after %s, the stored key turns a queue's delayed jobs into failures", name)
		}
		_, err = s.v.Delete(t.Context(), "/", "work", "", false, false)
		s.check(err)
		s.expectNoUseKeys()
	}
}
