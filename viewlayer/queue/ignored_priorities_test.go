package queue

import (
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestAPolicyKeepsPriorityZeroInPublishingOrder(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q", "x-queue-type", "quorum")
	publish := func() {
		s.check(s.publishWithPriority(s.find("q").Topic(), 0, "zero"))
		s.publish("q", "none")
	}
	publish()
	s.expectAll("q", "none", "zero")
	s.setPolicy("ignore-priorities", true)
	publish()
	s.expectAll("q", "zero", "none")
	s.setPolicy()
	publish()
	s.expectAll("q", "none", "zero")
}

func TestAnAdoptionThatIgnoresPrioritiesKeepsTheOrder(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.produceWith(s.createAs(topic.ImplicitKafka, "q", 1).Shards[0], "x-priority", "0", "9", "1")
	s.declare("q", "x-max-priority", 9, argUnranked, true)
	s.expectAll("q", "0", "9", "1")
}
