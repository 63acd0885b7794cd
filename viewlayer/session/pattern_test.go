package session

import (
	"slices"
	"testing"

	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestPatternsAreComparedByTheTopicsThatTheyMatch(t *testing.T) {
	// These are all topics of up to five levels that the random patterns can tell apart.
	words := []string{"", "a", "a!", "ab", "b", "$", "other"}
	names := slices.Clone(words)
	for i := 0; len(names) < 7+7*7+7*7*7+7*7*7*7+7*7*7*7*7; i++ {
		for _, w := range words {
			names = append(names, names[i]+"/"+w)
		}
	}
	names = names[1:] // the empty name is no topic
	patterns := randomNames(seed.Rand(t), 30, "+", "+", "+", "#", "#")
	matched := map[string][]string{}
	for _, p := range patterns {
		matched[p] = keep(names, func(name string) bool { return matches(p, name) })
		if got := keep(names, func(name string) bool { return matchesTopic(p, []byte(name)) }); !slices.Equal(got, matched[p]) {
			t.Fatalf("%q matches %d topics, want %d", p, len(got), len(matched[p]))
		}
	}
	for _, a := range patterns {
		for _, b := range patterns {
			both := len(keep(matched[b], func(name string) bool { return matchesTopic(a, []byte(name)) }))
			// "/#" and "+/#" match no topic of one empty level, which overlaps and covers do not know.
			if both > 0 && !overlaps(a, b) || both == 0 && overlaps(a, b) && a[0] != '/' && b[0] != '/' {
				t.Errorf("%q and %q have %d topics in common", a, b, both)
			}
			if covers(a, b) && both < len(matched[b]) || a == b && !covers(a, b) {
				t.Errorf("%q matches %d of the %d topics of %q", a, both, len(matched[b]), b)
			}
		}
	}
}
