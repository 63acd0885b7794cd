package queue

import (
	"errors"
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestATopicIsDeclaredWithoutTheDefaultType(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"classic", "quorum", typeStream} {
		s := newStand(t)
		s.v.AttachDefaultType(func(string) string { return kind })
		s.createAs(topic.Explicit, "events", 3)
		s.declare("events")
		err := s.tryDeclare("events", argType, "quorum")
		if _, differs := errors.AsType[*InequivalentError](err); !differs {
			t.Errorf("%s: a topic is declared as a quorum queue: %v", kind, err)
		}
		s.createAs(topic.ImplicitKafka, "adopted", 1)
		for _, name := range []string{"adopted", "new"} {
			s.declare(name)
			s.declare(name)
			s.declare(name, argType, kind)
		}
	}
}
