package oracle

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
)

// fact is something that a service has seen: a message, an answer or the value of a key.
type fact struct{ service, what string }

// outcome counts how often each fact came about in one play.
type outcome map[fact]int

// excuse is a reason for which two plays may differ. The empty one excuses nothing.
type excuse string

// tally counts the facts that were equal, and those that each excuse has covered.
type tally struct {
	mu     sync.Mutex
	counts map[excuse]int
}

// newTally logs the counts when the test and its subtests have ended.
func newTally(t *testing.T) *tally {
	all := &tally{counts: map[excuse]int{}}
	t.Cleanup(func() {
		for _, e := range slices.Sorted(maps.Keys(all.counts)) {
			t.Logf("%6d  %s", all.counts[e], e)
		}
	})
	return all
}

func (all *tally) count(e excuse) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.counts[e]++
}

// judge returns a line for each difference that has no excuse.
func (all *tally) judge(alone, moved outcome, excuseFor func(f fact, isMissing bool) excuse) (faults []string) {
	facts := maps.Clone(alone)
	maps.Copy(facts, moved)
	for f := range facts {
		if alone[f] == moved[f] {
			all.count("equal in both plays")
		} else if e := excuseFor(f, moved[f] < alone[f]); e != "" {
			all.count(e)
		} else {
			faults = append(faults, fmt.Sprintf("%s has %q %d times in the move, and %d times without it", f.service, f.what, moved[f], alone[f]))
		}
	}
	slices.Sort(faults)
	return faults
}

func TestOnlyAnExcusedDifferencePasses(t *testing.T) {
	alone := outcome{{"a", "same"}: 1, {"a", "skipped"}: 1, {"a", "repeated"}: 1, {"b", "skipped"}: 1}
	moved := outcome{{"a", "same"}: 1, {"a", "repeated"}: 2, {"b", "invented"}: 1}
	all := newTally(t)
	faults := all.judge(alone, moved, func(f fact, isMissing bool) excuse {
		if f.service == "b" && isMissing {
			return "named"
		}
		return ""
	})
	if len(faults) != 3 || all.counts["named"] != 1 {
		t.Errorf("the faults are %q, and the counts %v", faults, all.counts)
	}
}
