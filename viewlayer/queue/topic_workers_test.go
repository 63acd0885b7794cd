package queue

import (
	"slices"
	"testing"
)

func TestWorkersThatRetentionHasPassedHoldNothingUntilTheyReturn(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.createRetained("events")
	s.publish("events", "a", "b", "c", "d")
	events := s.find("events").Topic()
	expectNeeded := func(want ...int64) {
		t.Helper()
		if first, err := WorkersOfTopics(s.v).firstNeeded(t.Context(), events); err != nil || !slices.Equal(first, want) {
			t.Errorf("the workers need the records from %d (%v), want %d", first, err, want)
		}
	}
	s.settleNext("events")
	expectNeeded(1)
	s.check(s.topics.Truncate(t.Context(), events, events.Shards[0], 2)) // as an older release did
	expectNeeded()
	s.settleNext("events")
	expectNeeded(3)
}
