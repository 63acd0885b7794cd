package importer

import (
	"testing"

	"github.com/polylog-broker/polylog/gateway/internal/importapi"
)

// storedStream is a reader whose messages need no outcome.
type storedStream struct{ streamReader }

func (storedStream) stored(*deliveries) error { return nil }

func TestAStreamWhoseSourceSkipsOffsetsIsLeft(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		next    int64
		offsets []int64
		isLeft  bool
	}{{0, []int64{70, 71}, false}, {5, []int64{5, 6}, false}, {5, []int64{105}, true}, {0, []int64{0, 101}, true}} {
		r, q, d := &RabbitMQ{Job: answering("{}").Job}, &rabbitQueue{name: "log", isStream: true}, new(deliveries)
		for _, offset := range c.offsets {
			d.messages = append(d.messages, importapi.Message{Offset: offset})
		}
		end, err := r.storeStreamed(t.Context(), storedStream{}, q, c.next, d)
		if err != nil || end != c.offsets[len(c.offsets)-1]+1 || r.isLeft(q.object()) != c.isLeft {
			t.Errorf("%+v: the stream ends at %d, and %q is left (%v)", c, end, r.Left(), err)
		}
	}
}
