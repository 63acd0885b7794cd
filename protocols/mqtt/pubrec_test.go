package mqtt

import (
	"testing"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
)

func TestEachPubrecGetsItsPubrel(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		clients := []*client{b.connect("clean").subscribe("t", 2), b.connect("kept", persistent).subscribe("t", 2)}
		b.publish(msg("t=x", 2))
		for _, c := range clients {
			c.expect("t=x q2 #1")
			c.send(ack(wire.PUBREC, 1), ack(wire.PUBREC, 1)).expect("PUBREL #1", "PUBREL #1")
			c.send(ack(wire.PUBREC, 1)).expect("PUBREL #1")
			c.send(ack(wire.PUBCOMP, 1), ack(wire.PUBREC, 1)).expect("PUBREL #1 92")
		}
	})
}
