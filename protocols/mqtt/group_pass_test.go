package mqtt

import (
	"fmt"
	"testing"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
)

func TestQoS0PassesAFullWindowInASharedSubscription(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		c := b.connect("a", with(wire.ReceiveMaximum, 1)).subscribe("$share/g/t/#", 1).subscribe("$share/g/u", 0)
		b.publish(msg("t/job=1", 1), msg("t/job=2", 1), msg("t/note=a", 0), retained(msg("t/state=old", 1)), msg("t/note=b", 0))
		c.expect("t/job=1 q1 #1", "t/note=a", "t/note=b")
		b.publish(msg("u=lowered", 1), retained(msg("t/state=new", 0)))
		c.expect("u=lowered")
		const marks = "g/\x01/t/#\x00g\x00o"
		equal(t, "keys of overtaking", len(b.keys(marks)), 1)
		c.send(ack(wire.PUBACK, 1))
		equal(t, "the rest", fmt.Sprint(c.drain()), "[2 old new]")
		equal(t, "those keys in the end", len(b.keys(marks)), 0)
	})
}
