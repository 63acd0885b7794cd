package stats

import (
	"slices"
	"testing"
	"time"
)

func TestMeterForgetsSubjectsThatAreGoneOrHaveNoFigures(t *testing.T) {
	t.Parallel()
	var m meter[string]
	for i, round := range []map[string]int64{{"gone": 1, "stays": 1}, {"stays": 3, "unused": 0}} {
		m.sampleAll(time.Unix(int64(i+1), 0), func(note func(string, []int64) []float64) {
			for subject, figure := range round {
				note(subject, []int64{figure})
			}
		})
	}
	if len(m.samples) != 1 || !slices.Equal(m.rates("stays"), []float64{2}) {
		t.Errorf("the samples are %v", m.samples)
	}
}
