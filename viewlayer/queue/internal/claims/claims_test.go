package claims

import (
	"slices"
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestAnIndexRecordKeepsInterruptions(t *testing.T) {
	t.Parallel()
	spans := []Span{{0, 1, 0, 0}, {1, 2, 3, 2}, {2, 4, 3, 2 | Interrupted}, {4, 5, 1, Interrupted}}
	var w Writer
	_, _, got, err := Parse(append(w.open(KindReturned, SubjectOf(&topic.Topic{Name: "q"}), 0, spans), '}'))
	if err != nil || !slices.Equal(got, spans) {
		t.Errorf("got %v, %v; want %v", got, err, spans)
	}
}
