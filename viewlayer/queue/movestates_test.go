package queue

import (
	"testing"
)

func TestAMovedQueueSendsItsParkedLetters(t *testing.T) {
	t.Parallel()
	s := withGroups(newStand(t))
	s.declare("q", lettersTo("dead", "x-dead-letter-strategy", "at-least-once", argMessageTTL, 1000, argExpires, 1000)...)
	s.publish("q", "parked")
	s.rejectAll("q")
	s.publish("q", "for the group")
	s.moveAt(1)
	e := s.v.NewExpirer()
	for range 3 {
		s.expireAfter(e, 10_000)
	}
	s.declare("dead")
	s.expireAfter(e, 10_000)
	s.expectAll("dead", "parked")
	s.expectWaiting(1, 0)
}
