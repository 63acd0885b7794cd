package stats

import (
	"testing"
	"time"
)

func TestOneSlowRoundDoesNotLengthenThePause(t *testing.T) {
	t.Parallel()
	var p pauses
	for i, round := range []struct{ took, pause time.Duration }{
		{time.Millisecond, SampleStep},
		{time.Second, SampleStep},
		{time.Millisecond, SampleStep},
		{100 * time.Millisecond, SampleStep},
		{time.Second, 20 * time.Second},
		{time.Second, sampleStepMax},
	} {
		if got := p.after(round.took); got != round.pause {
			t.Errorf("round %d took %v: the pause is %v, want %v", i, round.took, got, round.pause)
		}
	}
}
