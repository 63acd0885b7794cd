package amqp

import (
	"testing"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

func TestFullStateLetsClientsDrainButNotPileUp(t *testing.T) {
	t.Parallel()
	b := newBroker(t)
	declare(t, b.open(), "old")
	b.store.Memory().Measure(testMemory+16<<20, testMemory) // the buffers used so far are deducted

	_, err := b.open().QueueDeclare("new", true, false, false, false, nil)
	refusedWith(t, err, wire.PreconditionFailed)
	ch := b.open()
	put(t, ch, "old", "a")
	for i := range usualCount + 1 {
		deliveries, err := ch.Consume("old", "", true, false, false, false, nil)
		switch {
		case i == usualCount:
			refusedWith(t, err, wire.PreconditionFailed)
		case err != nil:
			t.Fatalf("consumer %d: %v", i+1, err)
		case i == 0:
			next(t, deliveries)
		}
	}
	conn := b.dial()
	for i := range usualCount + 1 {
		if _, err := conn.Channel(); (err == nil) != (i < usualCount) {
			t.Fatalf("channel %d: %v", i+1, err)
		}
	}
}
