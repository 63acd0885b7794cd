package machine

import (
	"slices"
	"testing"
)

func TestLiveWalkJumpsOverLongRuns(t *testing.T) {
	t.Parallel()
	const far = 100 * longRun
	set := newOffsetSet(0)
	set.add(1, 1+longRun) // ends where the jump begins
	set.add(2+longRun, far)
	it := set.Iterator()
	first, _ := LiveRuns(nil, 0, 3*longRun, it) // ends within a run
	runs, _ := LiveRuns(first, 3*longRun, far+2, it)
	if want := []Range{{0, 1}, {1 + longRun, 2 + longRun}, {far, far + 2}}; !slices.Equal(runs, want) {
		t.Errorf("the live runs are %v, want %v", runs, want)
	}
}
