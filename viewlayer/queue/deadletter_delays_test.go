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
