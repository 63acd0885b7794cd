package stats

import (
	"strings"
	"testing"
)

func TestTheStepTowardsToleranceNamesWhatIsMissing(t *testing.T) {
	for _, nodes := range []int{2, 3} {
		for _, few := range []bool{false, true} {
			step := ProblemsOf(make([]Report, nodes), &Tolerance{FewReplicas: few})[0].NextStep
			if strings.Contains(step, "Add nodes") != (nodes < 3) || strings.Contains(step, "cluster.replicas") != few {
				t.Errorf("%d nodes, few replicas %v: %s", nodes, few, step)
			}
		}
	}
}
