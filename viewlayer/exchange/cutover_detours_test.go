package exchange

import (
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestPatternsOverlapIfTheRouterMatchesAKeyWithBoth(t *testing.T) {
	sequences := func(length int, words ...string) []string {
		all := []string{""}
		for i := 0; len(topicPath(all[i])) < length; i++ {
			for _, word := range words {
				all = append(all, strings.TrimPrefix(all[i]+"."+word, "."))
			}
		}
		return all
	}
	patterns, matched := sequences(3, "a", "b", "*", "#"), map[string][]string{}
	for _, p := range patterns {
		root := (*node)(nil).changed(topicPath(p), target{key: "q"}, +1)
		for _, key := range sequences(4, "a", "b") {
			var found set[*node]
			if new(topicMatcher).match(root, key, &found); len(found.list) > 0 {
				matched[p] = append(matched[p], key)
			}
		}
	}
	for _, a := range patterns {
		for _, b := range patterns {
			want := slices.ContainsFunc(matched[a], func(key string) bool { return slices.Contains(matched[b], key) })
			if got := keyPattern(a).overlaps(keyPattern(b)); got != want {
				t.Errorf("%q and %q overlap: got %v", a, b, got)
			}
		}
	}
}

func TestTopicsOverlapByHeadersAndSelectors(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		kind     Type
		a, b     []any
		overlaps bool
	}{
		"different headers":       {Headers, []any{"type", "order"}, []any{"region", "eu"}, true},
		"different values":        {Headers, []any{"type", "order", "region", "eu"}, []any{"type", "refund"}, false},
		"one value":               {Headers, []any{"type", "order", "region", "eu"}, []any{"type", "order"}, true},
		"any value":               {Headers, []any{"type", nil}, []any{"type", "refund"}, true},
		"any of two headers":      {Headers, []any{argMatch, "any", "type", "order", "region", "eu"}, []any{"type", "refund"}, true},
		"any of one header":       {Headers, []any{argMatch, "any", "type", "order"}, []any{"type", "refund"}, false},
		"selectors":               {Fanout, []any{ArgSelector, "total > 5"}, []any{ArgSelector, "total > 9"}, true},
		"a share of the messages": {Random, nil, nil, false},
	} {
		s := newStand(t)
		s.declare("events", c.kind)
		queues, topics := []*topic.Topic{s.queue("billing")}, []*topic.Topic{s.add(kafkaSpec("a")), s.add(kafkaSpec("b"))}
		s.bind("events", "a", "", c.a...)
		s.bind("events", "b", "", c.b...)
		if _, overlap := s.CompareBindings(queues, topics); (overlap != "") != c.overlaps {
			t.Errorf("%s: the overlap is %q", name, overlap)
		}
	}
}
