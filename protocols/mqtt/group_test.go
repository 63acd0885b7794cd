package mqtt

import (
	"slices"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
)

func TestEachGroupGetsEachMessageOnce(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.publish(retained(msg("t/x=too early", 1)))
		one, two := b.connect("a").subscribe("$share/g/t/x", 1), b.connect("b", v311).subscribe("$share/g/t/x", 0)
		other := b.connect("c").subscribe("$share/h/+/x", 1)
		b.publish(append(series("t/y=%d", 1, 10), series("t/x=%d", 1, 10)...)...)
		first, second := one.drain(), two.drain()
		equal(t, "the share of one member", len(first), 5)
		expectSeries(t, slices.Sorted(slices.Values(append(first, second...))), 10)
		expectSeries(t, other.drain(), 10)
	})
}

func TestSharedAndPlainSubscriptionsOfOneClientEachGetAMessage(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		c := b.connect("a").subscribe("$share/g/t", 1).subscribe("t", 1)
		b.publish(msg("t=x", 1))
		c.expect("t=x q1 #1", "t=x q1 #2")
		c.send(unsubscription("t")).expect("UNSUBACK 00")
		b.publish(msg("t=y", 1))
		c.expect("t=y q1 #3")
	})
}

func TestUnacknowledgedQoS1GoesToAnotherMemberAndQoS2Stays(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		one := b.connect("a", persistent).subscribe("$share/g/t", 2)
		b.publish(msg("t=done", 1), msg("t=open", 1), msg("t=mine", 2))
		two := b.connect("b").subscribe("$share/g/t", 2)
		one.send(ack(wire.PUBACK, 1)).drop()
		two.expect("t=open q1 #1")
		b.connect("a", persistent).expect("t=mine q2 #3 dup")
	})
}

func TestGroupKeepsMessagesWhileAnySessionSubscribes(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.connect("a", persistent).subscribe("$share/g/t", 1)
		b.publish(series("t=%d", 1, 1500)...)
		b.cutPower()
		c := b.connect("a", persistent)
		expectSeries(t, c.drain(), 1500)
		c.send(unsubscription("$share/g/t")).expect("UNSUBACK 00")
		equal(t, "keys of groups", len(b.keys("g/")), 0)
		b.publish(msg("t=for nobody", 1))
		c.subscribe("$share/g/t", 1).expect()
		b.publish(msg("t=unacknowledged", 1))
		b.connect("a").drop()
		b.expectNoKeys()
	})
}

func TestChangeOfASharedSubscriptionKeepsItsBacklog(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		for _, wider := range []string{"$share/g/t/#", "t/#"} {
			b.connect("a", persistent, clean).subscribe("$share/g/t/a", 1).drop()
			b.publish(series("t/a=%d", 1, 900)...)
			b.connect("a", persistent).send(subscription(1, wider), unsubscription("$share/g/t/a")).take()
			b.cutPower()
			c := b.connect("a", persistent)
			expectSeries(t, c.drain(), 900)
			b.publish(msg("t/a=0", 1))
			expectSeries(t, c.drain(), 1) // only the wider subscription gets it
			time.Sleep(2 * time.Second)
			equal(t, "subscriptions", len(b.keys("f/")), 1)
		}
	})
}
