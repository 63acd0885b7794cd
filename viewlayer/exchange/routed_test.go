package exchange

import (
	"maps"
	"slices"
	"testing"
)

func TestTheRoutedTopicsOfADeletedNamespaceAreForgotten(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	for _, namespace := range []string{"v", "v2"} {
		for _, name := range []string{"a", "b"} {
			s.must(s.Declare(t.Context(), Declaration{Namespace: namespace, Name: name, Type: Direct, Durable: true}))
		}
		s.must(s.Delete(t.Context(), namespace, "a", true)) // asks whether a topic routes to it
	}
	s.must(s.Delete(t.Context(), "v", "b", false))
	s.must(s.Sweep(t.Context()))
	if known := slices.Sorted(maps.Keys(s.routed.byNamespace)); !slices.Equal(known, []string{"v2"}) {
		t.Errorf("the router knows the routed topics of %q", known)
	}
}
