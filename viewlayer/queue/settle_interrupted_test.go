package queue

import (
	"slices"
	"testing"
)

func TestAnIndexRecordKeepsInterruptions(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q")
	spans := []span{{0, 1, 0, 0}, {1, 2, 3, 2}, {2, 4, 3, 2 | interrupted}, {4, 5, 1, interrupted}}
	var w entryWriter
	_, _, got, err := parseEntry(append(w.open(kindReturned, s.find("q"), 0, spans), '}'))
	if err != nil || !slices.Equal(got, spans) {
		t.Errorf("got %v, %v; want %v", got, err, spans)
	}
}
