package mqtt

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
)

// retainStates publishes the retained values 0 to n-1, each in a topic of its own below state.
func (b *broker) retainStates(qos byte, n int) {
	b.t.Helper()
	var all []*wire.Publish
	for i := range n {
		all = append(all, retained(msg(fmt.Sprintf("state/%04d=%d", i, i), qos)))
	}
	b.publish(all...)
}

// until returns the payloads that come before a packet, and acknowledges none.
func (c *client) until(line string) (payloads []string, acks []packet) {
	c.t.Helper()
	for r := c.await(); r.line != line; r = c.await() {
		payloads, acks = append(payloads, string(r.publish.Payload)), append(acks, ack(wire.PUBACK, r.id))
	}
	return payloads, acks
}

func TestRetainedMessagesComeBeforeTheAnswerToTheNextPacket(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.retainStates(0, 600)
		for answer, next := range map[string]packet{"UNSUBACK 00": unsubscription("state/#"), "PINGRESP": ping} {
			c := b.connect("").send(subscription(0, "state/#"), next)
			c.until("SUBACK 00")
			got, _ := c.until(answer)
			expectSeries(t, got, 600)
		}
	})
}

func TestRetainedMessagesBeyondTheWindowFollowTheUnsubscription(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.retainStates(1, 100)
		c := b.connect("tool", with(wire.ReceiveMaximum, 3)).send(subscription(1, "state/#"), unsubscription("state/#"))
		c.until("SUBACK 01")
		got, acks := c.until("UNSUBACK 00")
		expectSeries(t, append(got, c.send(acks...).drain()...), 100)
		b.publish(retained(msg("state/0000=new", 1)))
		c.expect()
	})
}

func TestRetainedMessagesOfAnEndedSubscriptionSurviveAReconnect(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.retainStates(1, 100)
		c := b.connect("tool", lasting(60), with(wire.ReceiveMaximum, 3)).send(subscription(1, "state/#"), unsubscription("state/#"))
		c.until("UNSUBACK 00")
		c.drop()
		expectSeries(t, b.connect("tool", lasting(60)).drain(), 100)
	})
}

// The walk leaves a value that has changed to the cursor, which the unsubscription closes.
func TestAValueThatChangesDuringAShortSubscriptionStillArrives(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.retainStates(1, 6)
		c := b.connect("tool", with(wire.ReceiveMaximum, 1)).subscribe("state/#", 1)
		b.publish(retained(msg("state/0001=new", 1)))
		var got []string
		for range 2 {
			r := c.await()
			got = append(got, string(r.publish.Payload))
			c.send(ack(wire.PUBACK, r.id))
		}
		time.Sleep(time.Millisecond)
		more, acks := c.send(unsubscription("state/#")).until("UNSUBACK 00")
		got = slices.Concat(got, more, c.send(acks...).drain())
		equal(t, "the values", fmt.Sprint(got), "[0 2 3 4 5 new]")
	})
}

func TestEndedSubscriptionsCountAgainstTheLimitUntilTheirValuesAreSent(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.retainStates(1, 3)
		c := b.connect("tool", with(wire.ReceiveMaximum, 1)).send(subscription(1, "state/#"), unsubscription("state/#"))
		c.until("SUBACK 01")
		_, acks := c.until("UNSUBACK 00")
		c.send(subscription(1, "other")).expect("SUBACK 97")
		c.send(acks...).drain()
		c.subscribe("other", 1)
	}, func(s *setup) { s.view.Limits.Subscriptions = 1 })
}

func TestAClientGetsItsOwnPublishBeforeItsUnsubscription(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		for i := range 20 {
			filter, topic := []string{"#", fmt.Sprintf("t%d/+", i)}[i%2], fmt.Sprintf("t%d/x", i)
			c := b.connect("").send(subscription(0, filter), msg(topic+"=own", 0), unsubscription(filter))
			c.until("SUBACK 00")
			got, _ := c.until("UNSUBACK 00")
			equal(t, "the messages of "+filter, fmt.Sprint(got), "[own]")
		}
	})
}
