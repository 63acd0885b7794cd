package queue

import (
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func (s *stand) declareFor(why Purpose, name string, args ...any) {
	s.t.Helper()
	_, err := s.v.Declare(s.t.Context(), Declaration{Namespace: "/", Name: name, Durable: true, Purpose: why, Arguments: table(args...)})
	s.check(err)
}

func (s *stand) returnFirst(h *Holder, why Why, times int) {
	s.t.Helper()
	for range times {
		s.check(commitDurable(s.store))
		s.check(h.Requeue(s.t.Context(), []Lease{s.get("q", h).lease}, why))
	}
	s.check(commitDurable(s.store))
}

func TestAMessageThatKeepsFailingWaitsLongerEachTime(t *testing.T) {
	t.Parallel()
	for _, placement := range []string{"original", "tail"} {
		s := newStand(t)
		s.declareFor(ForLink, "q", "x-requeue", placement)
		s.declare("q", "x-requeue", placement) // a client need not know of the mark
		s.publish("q", "bad")
		h, r := s.holder("h"), s.v.NewRetrier()
		h.BackOff()
		s.returnFirst(h, Rejected, 9)
		for _, seconds := range []int64{1, 2, 4, 8, 16, 32, 32} {
			s.returnFirst(h, Nacked, 1) // no failure, so it does not wait
			s.returnFirst(h, Rejected, 1)
			s.retryAfter(r, seconds*1000)
			s.expectWaiting(0, 1)
			s.retryAfter(r, 1)
			s.expectWaiting(1, 0)
		}
	}
}

func TestOnlyTheQueuesAndHoldersOfLinksBackOff(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		why          Purpose
		args, policy []any
		otherHolder  bool
		delayed      int64
	}{
		"a link's queue":        {why: ForLink, delayed: 1},
		"an older subscription": {args: []any{ArgSubscriptionExchange, "amq.topic"}, delayed: 1},
		"with some policy":      {why: ForLink, policy: []any{"max-length", 5}, delayed: 1},
		"a client's queue":      {},
		"a consumer of 0-9-1":   {why: ForLink, otherHolder: true},
		"turned off":            {why: ForLink, policy: []any{"delayed-retry-type", "disabled"}},
	} {
		s := newStand(t)
		if s.declareFor(c.why, "q", c.args...); c.policy != nil {
			s.setPolicy(c.policy...)
		}
		s.publish("q", "bad")
		h := s.holder("h")
		if !c.otherHolder {
			h.BackOff()
		}
		s.returnFirst(h, Rejected, 10)
		if got := s.find("q").Delayed(); got != c.delayed {
			t.Errorf("%s: %d messages wait", name, got)
		}
	}
}

func TestAMessageThatWaitsInATopicSurvivesItsAdoption(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	_, err := s.topics.Create(t.Context(), topic.Spec{
		Namespace: "/", Name: "q", Partitions: 1, AckPolicy: topic.Retain, Durable: true, Implicit: topic.ImplicitKafka,
	})
	s.check(err)
	s.publish("q", "bad")
	h := s.holder("h")
	h.BackOff()
	s.returnFirst(h, Rejected, 10)
	s.declare("q")
	if n := s.find("q").Delayed(); n != 1 {
		t.Errorf("%d messages wait", n)
	}
	s.retryAfter(s.v.NewRetrier(), 1001)
	s.expectWaiting(1, 0)
}

func TestOnlyANewSubscriptionTakesADeliveryLimitFromAPolicy(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declareFor("", "older", ArgSubscriptionExchange, "amq.topic")
	s.declareFor(ForLink, "plain")
	s.put(policyOf("limit", "", "delivery-limit", 3))
	s.declareFor(ForSubscription, "new")
	for name, want := range map[string]int64{"older": -1, "plain": -1, "new": 3} {
		if got := s.find(name).latestRules().limit; got != want {
			t.Errorf("the limit of %s is %d", name, got)
		}
	}
}
