package queue

import (
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestADelayQueueIsKnownByItsNameAfterAnEmptyGet(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("dead")
	for origin, want := range map[string]bool{"jobs.delay": true, "wait-5s": true, "awaiting-payment": false} {
		s.declare(origin, lettersTo("dead", argMessageTTL, 1)...)
		s.find(origin).t.Count(topic.GotNothing, 1)
		death := &message.DeathSummary{Queue: origin, Reason: message.Expired.String()}
		if got := s.v.HasOnlyWaited(s.find("dead").t, death); got != want {
			t.Errorf("a message from %s has only waited: %t", origin, got)
		}
	}
}

func TestAnExpiryIsAFailureOnlyOnEvidence(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.v.AttachReaders(func(topics []*topic.Topic, need topic.Need) error {
		if topics[0].Name == "errors-of-a-group" {
			need(topics[0], 0, 0, topic.Reader{})
		}
		return nil
	})
	death := &message.DeathSummary{Queue: "timer", Reason: message.Expired.String()}
	for in, want := range map[string]bool{
		"work": true, "deadlines": true, "handlx": true, "errors-of-a-group": true,
		"dead": false, "orders.DLQ": false, "ordersDLQ": false, "orders_error": false, "myDeadLetters": false,
	} {
		s.declare(in)
		if got := s.v.HasOnlyWaited(s.find(in).t, death); got != want {
			t.Errorf("a message in %s has only waited: %t", in, got)
		}
	}
}

func TestALetterOnItsWayToAnotherTryIsNoFailure(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("mail")
	s.declare("mail.rejected")
	s.declare("mail.retry-by-hand")
	for _, name := range []string{"mail.retry", "mail.later", "mail.retry.dlq"} {
		s.declare(name, lettersTo("mail", argMessageTTL, 60_000)...)
	}
	death := &message.DeathSummary{Queue: "mail", Reason: message.Rejected.String()}
	for in, want := range map[string]bool{
		"mail": true, "mail.retry": true, "mail.later": true,
		"mail.rejected": false, "mail.retry-by-hand": false, "mail.retry.dlq": false,
	} {
		if got := s.v.HasOnlyWaited(s.find(in).t, death); got != want {
			t.Errorf("a rejected message in %s is spared: %t", in, got)
		}
	}
}

func TestARedrivenJobIsNoFailureWhateverItsQueueIsCalled(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("payment.failed")
	death := &message.DeathSummary{Queue: "payment.failed", Reason: message.Rejected.String()}
	if !s.v.HasOnlyWaited(s.find("payment.failed").t, death) {
		t.Error("it counts as failed")
	}
}

func TestAJobThatItsWorkerHasGivenUpHasFailed(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	for _, name := range []string{"d", "d.dlq", "bound.dlq", "polled.dlq", "failed-payments"} {
		s.declare(name)
	}
	s.check(s.v.router.Bind(t.Context(), exchange.Binding{Namespace: "/", Source: "amq.fanout", Destination: "bound.dlq"}))
	s.find("polled.dlq").t.Count(topic.Acknowledged, 1)
	s.declare("d.retry", lettersTo("d", argMessageTTL, 1)...)
	s.declare("delay-to-dlq", lettersTo("d.dlq", argMessageTTL, 1)...)
	s.declare("delay-by-exchange", "x-dead-letter-exchange", "amq.fanout")
	s.declare("delay-by-own-key", "x-dead-letter-exchange", "")
	for _, c := range []struct {
		origin, in string
		hasFailed  bool
	}{
		{"d.retry", "d.dlq", true},
		{"d.retry", "bound.dlq", true},
		{"delay-by-exchange", "d.dlq", true},
		{"d.retry", "d", false},
		{"d.retry", "polled.dlq", false},
		{"d.retry", "failed-payments", false},
		{"delay-to-dlq", "d.dlq", false},
		{"delay-by-exchange", "bound.dlq", false},
		{"delay-by-own-key", "d.dlq", false},
		{"deleted-delay", "d.dlq", false},
	} {
		death := &message.DeathSummary{Queue: c.origin, Reason: message.Expired.String()}
		if waited := s.v.HasOnlyWaited(s.find(c.in).t, death); waited == c.hasFailed {
			t.Errorf("a job of %s in %s has only waited: %t", c.origin, c.in, waited)
		}
	}
}

func TestAWorkerThatPollsIsKnownAfterARestart(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		isWorker bool
		use      func(*stand, *Holder)
	}{
		"an empty get": {true, func(s *stand, h *Holder) { s.tryGet("failed-payments", h) }},
		"an ack": {true, func(s *stand, h *Holder) {
			s.publish("failed-payments", "job")
			s.check(h.Settle(s.t.Context(), []Lease{s.get("failed-payments", h).lease}))
		}},
		"an operator's look": {false, func(s *stand, h *Holder) {
			s.publish("failed-payments", "job")
			s.get("failed-payments", h)
			s.check(h.Close(s.t.Context(), ChannelClosed))
		}},
	} {
		s := newStand(t)
		s.declare("failed-payments")
		c.use(s, s.holder("worker"))
		_, err := s.v.Sweep(t.Context())
		s.check(err)

		_, restarted := s.open("n2")
		death := &message.DeathSummary{Queue: "timer", Reason: message.Expired.String()}
		if got := restarted.HasOnlyWaited(findIn(t, restarted, "failed-payments").t, death); got != c.isWorker {
			t.Errorf("after %s, a job has only waited: %t", name, got)
		}
		fromWork := &message.DeathSummary{Queue: "failed-payments", Reason: death.Reason}
		if c.isWorker && !restarted.HasOnlyWaited(findIn(t, restarted, "failed-payments").t, fromWork) {
			t.Errorf("after %s, the stored key turns a queue's delayed jobs into failures", name)
		}
		_, err = s.v.Delete(t.Context(), "/", "failed-payments", "", false, false)
		s.check(err)
		s.expectNoUseKeys()
	}
}
