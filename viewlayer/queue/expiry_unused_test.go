package queue

import (
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func (s *stand) expectQueue(name string, want bool) {
	s.t.Helper()
	if _, err := s.topics.FindQueue("/", name); (err == nil) != want {
		s.t.Fatalf("queue %s should exist: %v; finding it: %v", name, want, err)
	}
}

func (s *stand) expectNoUseKeys() {
	s.store.Scan(usePrefix, func(key string, _ []byte) bool {
		s.t.Errorf("key %q is left", key)
		return true
	})
}

// Node b uses the queue after node a has found it unused, and before a's deletion is ordered.
func TestAUseOnAnyNodeKeepsAQueue(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		isUse bool
		do    func(*stand)
	}{
		"declare": {true, func(s *stand) { s.declare("q", argExpires, 1000) }},
		"passive declare": {true, func(s *stand) {
			_, err := s.v.Declare(s.t.Context(), Declaration{Namespace: "/", Name: "q", Passive: true})
			s.check(err)
		}},
		"empty get": {true, func(s *stand) { s.tryGet("q", s.holder("h")) }},
		"consume": {true, func(s *stand) {
			s.check(s.consume("q", s.holder("h"), newSink(1), false).Cancel(s.t.Context()))
		}},
		"publish": {false, func(s *stand) { s.publishExpiring("q", 0, "m") }},
		"purge": {false, func(s *stand) {
			_, err := s.v.Purge(s.t.Context(), "/", "q", "")
			s.check(err)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodes := newCrowd(t, "a", "b").nodes
			a, b := nodes["a"], nodes["b"]
			a.declare("q", argExpires, 1000)
			e := a.v.NewExpirer()
			a.expireAfter(e, 0)
			a.clock.Add(1000)
			due := a.find("q").t
			use := a.v.expiries.lastUseOf(due.ID)
			c.do(b)
			a.check(e.expiry.deleteExpired(t.Context(), due, use))
			a.expireAfter(e, 0)
			a.expireAfter(e, 999)
			a.expectQueue("q", c.isUse)
			a.expireAfter(e, 1)
			a.expectQueue("q", false)
			a.expectNoUseKeys()
			if n := a.v.Stats().ExpiredQueues; n != 1 {
				t.Errorf("%d queues expired", n)
			}
		})
	}
}

func TestThePeriodStartsAfterTheLastConsumerAndAfterAnOutage(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q", argExpires, 1000)
	s.declare("plain")
	e := s.v.NewExpirer()
	c := s.consume("q", s.holder("h"), newSink(1), false)
	s.expireAfter(e, 0)
	s.expireAfter(e, 5000)
	s.clock.Add(5000)
	s.check(c.Cancel(t.Context()))
	s.expireAfter(e, 0)
	s.expireAfter(e, 999)
	e.Reset()
	s.expireAfter(e, 5000)
	s.expireAfter(e, 999)
	s.expectQueue("q", true)
	s.expireAfter(e, 1)
	s.expectQueue("q", false)
	s.expectQueue("plain", true)
}

func TestAUseKeyThatAnOlderNodeLeftIsRemoved(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q", argExpires, 1000)
	older := topic.Open(topic.Options{Store: s.store})
	s.check(older.Delete(t.Context(), s.find("q").t))
	s.expireAfter(s.v.NewExpirer(), 0)
	s.expectNoUseKeys()
}

func TestAQueueDoesNotExpireWithParkedLetters(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("timer", lettersTo("dead", "x-dead-letter-strategy", "at-least-once", argExpires, 5000)...)
	s.publish("timer", "a")
	s.rejectAll("timer")
	expirer := s.v.NewExpirer()
	for range 4 {
		s.expireAfter(expirer, 5000)
	}
	s.expectQueue("timer", true)
	s.declare("dead")
	for range 4 {
		s.clock.Add(60_000) // rounds are further apart than x-expires
		_, err := expirer.Round(t.Context())
		s.check(err)
	}
	s.expectQueue("timer", false)
	s.expectAll("dead", "a")
}
