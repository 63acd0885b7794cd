package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Without the budget, each of these cases takes more than twice the limit. The margin is wider
// than the benchmark's, because the garbage collector falls behind on a busy machine.
func TestPeakMemoryFollowsTheLimit(t *testing.T) {
	const limit = 192 << 20
	for _, name := range []string{"fetch", "bodies"} {
		c := cases[slices.IndexFunc(cases, func(c growthCase) bool { return c.name == name })]
		cost, err := c.measure(20, limit)
		if err != nil || cost.peak > limit+limit/2 {
			t.Errorf("%s: a peak of %d MiB, error %v", name, cost.peak>>20, err)
		}
	}
}

func TestTableHasARowForEachChosenCase(t *testing.T) {
	var out strings.Builder
	err := printTable(&out, regexp.MustCompile("^cc$"), 0)
	want := regexp.MustCompile("^.*\n.*\n. `cc` .* 100 ." + `( [\d.]+ → [\d.]+ \| [\d.]+ \|){3}\n$`)
	if err != nil || !want.MatchString(out.String()) {
		t.Errorf("error %v, table:\n%s", err, &out)
	}
	if printTable(&out, regexp.MustCompile("no such case"), 0) == nil {
		t.Error("a pattern without a case is no error")
	}
}
