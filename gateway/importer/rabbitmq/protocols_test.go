package rabbitmq

import (
	"errors"
	"testing"

	"github.com/polylog-broker/polylog/gateway/importer"
)

func TestAQuorumQueueThatShiftsIsLeftBeforeItsMessagesReachTheirLimit(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		isQuorum bool
		returns  int64
		want     error
	}{{true, 16, nil}, {true, 17, errWorn}, {false, 17, nil}} {
		q := &rabbitQueue{isQuorum: c.isQuorum, deliveryLimit: 20, known: []sighting{{}, {returns: c.returns}}}
		m := &bothMove{queueMove: &queueMove{RabbitMQ: &RabbitMQ{queueTurns: newTurns(turnsMax)}, q: q, isFresh: true}}
		if err := m.forget(); !errors.Is(err, c.want) || importer.IsPermanent(err) != (c.want != nil) || q.known != nil {
			t.Errorf("%+v: got %v", c, err)
		}
		if window := m.window(); c.isQuorum && window != 1 {
			t.Errorf("%+v: the next look holds %d returned messages", c, window)
		}
	}
}
