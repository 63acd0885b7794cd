package topic

import (
	"testing"
	"time"
)

// alter sets a value through the topic as it was created, which is out of date after one change.
func (s *swept) alter(name, value string) error {
	return s.catalog().Alter(s.t.Context(), s.topic, []Change{{Set, name, value}})
}

func TestSweepFollowsAlteredSettings(t *testing.T) {
	t.Parallel()
	s := newSwept(t, "cleanup.policy=compact")
	s.append("a=1 a=2")
	s.expectAfter(0, "a=1 a=2")
	s.must(s.alter(ConfigRetentionMillis, "-1"))
	s.must(s.alter(ConfigCleanupPolicy, "delete"))
	s.expectAfter(30*day, "a=1 a=2")
	s.must(s.alter(ConfigCleanupPolicy, "compact"))
	s.expectAfter(0, "a=1 a=2")
	s.must(s.alter(ConfigSegmentMillis, "1000"))
	s.expectAfter(time.Second, "a=2")
}

func TestAlterLeavesARecreatedTopicAlone(t *testing.T) {
	t.Parallel()
	s := newSwept(t, "cleanup.policy=delete")
	s.must(s.catalog().Delete(t.Context(), s.topic))
	s.create(s.topic.Name, "cleanup.policy=delete")
	if err := s.alter(ConfigRetentionMillis, "1"); !isA[*UnknownError](err) {
		t.Errorf("altering the deleted topic: %v", err)
	}
}
