package tick

import (
	"testing"
	"time"
)

func TestOneSlowRoundDoesNotRaiseTheCost(t *testing.T) {
	var c Cost
	for i, round := range []struct{ took, cost time.Duration }{{1, 0}, {900, 1}, {2, 2}, {100, 2}, {900, 100}, {800, 800}} {
		if got := c.After(round.took); got != round.cost {
			t.Errorf("round %d took %d: the cost is %d, want %d", i, round.took, got, round.cost)
		}
	}
}
