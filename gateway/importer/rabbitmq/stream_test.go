package rabbitmq

import (
	"errors"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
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
		r, q, d := &RabbitMQ{Job: jobAnswering("{}")}, &rabbitQueue{name: "log", isStream: true}, new(deliveries)
		for _, offset := range c.offsets {
			d.messages = append(d.messages, importapi.Message{Offset: offset})
		}
		end, err := r.storeStreamed(t.Context(), storedStream{}, q, c.next, d)
		if err != nil || end != c.offsets[len(c.offsets)-1]+1 || r.IsLeft(q.object()) != c.isLeft {
			t.Errorf("%+v: the stream ends at %d, and %q is left (%v)", c, end, r.Left(), err)
		}
		if left := strings.Join(r.Left(), ""); c.isLeft && (!strings.Contains(left, "store their offsets") || !strings.Contains(left, "import end")) {
			t.Errorf("%+v: %q lacks the harmless cause or the way on", c, left)
		}
	}
}

// slowStream is silent for some reads, then has one message, and is quiet from then on.
type slowStream struct {
	storedStream
	silences int
}

func (s *slowStream) read(int) (d deliveries, isQuiet bool, err error) {
	if s.silences--; s.silences == -1 {
		d.messages = make([]importapi.Message, 1)
	}
	return d, s.silences < -1, nil
}

func TestAStreamKeepsItsTurnWhileAMessageIsOnItsWay(t *testing.T) {
	t.Parallel()
	r, q := &RabbitMQ{Job: jobAnswering("{}"), ownTurns: newTurns(turnsMax)}, &rabbitQueue{name: "log", isStream: true}
	r.Follow = true
	r.ownTurns.askers.Store(turnsMax + 1)
	if err := r.copyFrom(t.Context(), &slowStream{silences: 3}, q, 0, -1); !errors.Is(err, errGaveWay) || q.moved != 1 {
		t.Errorf("the turn ends after %d messages with %v", q.moved, err)
	}
}
