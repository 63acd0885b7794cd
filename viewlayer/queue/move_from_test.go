package queue

import (
	"slices"
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func (s movingStand) tryTakeOver() error {
	_, err := s.find("q").MoveFromGroup(s.t.Context(), Move{Group: "g"})
	return err
}

func TestWorkersTakeOverFromAGroupThatHasReadTheirQueue(t *testing.T) {
	t.Parallel()
	s := withGroups(newStand(t))
	s.declare("q")
	s.publish("q", "0", "1", "2", "3", "4")
	s.expectRefusal(s.tryTakeOver(), "has committed no offset")
	s.commitOffset(3)
	worker := newSink(0)
	s.check(s.find("q").Pause(t.Context()))
	s.consume("q", s.holder("worker"), worker, false)
	s.expectWarning((*Queue).MoveFromGroup, "3 ready messages count as acknowledged")
	worker.await(t, "the rest", func() bool { return len(worker.got) == 2 })
	if first := worker.take()[0]; first.body != "3" {
		t.Errorf("the worker begins with %q", first.body)
	}
	if policy := s.v.latest(s.find("q").Topic()).AckPolicy; policy != topic.UntilRead {
		t.Errorf("the ack policy is %v, so other groups miss what the worker takes", policy)
	}
	s.expectRefusal(s.tryTakeOver(), "not behind")
}

func TestNoGroupMakesRunningWorkersSkipMessages(t *testing.T) {
	t.Parallel()
	s := withGroups(newStand(t))
	s.declare("q")
	s.consume("q", s.holder("worker"), newSink(1), false)
	s.publish("q", slices.Repeat([]string{"job"}, 500)...)
	s.commitOffset(500)
	s.expectRefusal(s.tryTakeOver(), "has consumers")
}

func TestACompactedTopicStaysATopicForItsWorkers(t *testing.T) {
	t.Parallel()
	s := withGroups(newStand(t))
	_, err := s.v.topics.Create(t.Context(), topic.Spec{
		Namespace: "/", Name: "q", Partitions: 1, AckPolicy: topic.Retain, Durable: true, Config: map[string]string{topic.ConfigCleanupPolicy: "compact"},
	})
	s.check(err)
	s.publish("q", "0", "1")
	s.commitOffset(1)
	s.expectWarning((*Queue).MoveFromGroup, "it is compacted")
	s.declare("q")
	if tp := s.v.latest(s.find("q").Topic()); tp.IsQueue() || tp.Implicit != topic.Explicit || s.ready("q") != 1 {
		t.Errorf("%d are ready in %+v", s.ready("q"), tp)
	}
}

func TestAMoveSaysThatItSetsAGroupBack(t *testing.T) {
	t.Parallel()
	s := withGroups(newStand(t))
	s.declare("q")
	s.publish("q", "0", "1", "2")
	s.commitOffset(2)
	s.expectWarning((*Queue).MoveToGroup, "sets the group's offsets BACK by 2")
}
