package mqtt

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/viewlayer/session"
)

func TestDeliveryHasTheLowerQoS(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		for _, version := range []option{v31, v311, clean} {
			for granted := range byte(3) {
				c := b.connect("a", version).subscribe("t", granted)
				for published := range byte(3) {
					b.publish(msg("t=x", published))
					equal(t, "QoS", c.await().publish.QoS, min(granted, published))
				}
			}
		}
	})
}

func TestRefusedPublishIsNotStored(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		refusals := b.connect("a").send(msg("$SYS/x=1", 1), msg("$share/g/x=1", 2), msg("a\nb=1", 1), msg(strings.Repeat("x", session.NameMax+1), 1)).
			expect("PUBACK #1 87", "PUBREC #1 87", "PUBACK #1 90", "PUBACK #1 90")
		reason, _ := refusals[0].properties.Bytes(wire.ReasonString)
		equal(t, "reason", string(reason), session.ErrReserved.Error())
		refusals = b.connect("b", with(wire.RequestProblemInformation, 0)).send(msg("$SYS/x=1", 1)).expect("PUBACK #1 87")
		equal(t, "unwanted properties", len(refusals[0].properties), 0)
		b.connect("c", v311).send(msg("$SYS/x=1", 1)).expect(closed)

		second := msg("t=2", 2)
		second.PacketID = 2
		b.connect("d").send(msg("t=1", 2), second).expect("PUBREC #1", "DISCONNECT 93", closed)
		equal(t, "stored", b.sessions.Stats().Published, 1)
	}, func(s *setup) { s.options.Limits.ReceiveMax = 1 })
}

func TestPayloadMustBeUTF8IfItIsMarkedSo(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		witness, c, text := b.connect("witness").subscribe("t", 0), b.connect("a"), none.AddInt(wire.PayloadFormat, 1)
		c.send(retained(msg("t=\xff", 1, text...)), msg("t=\xed\xa0\x80", 2, text...)).expect("PUBACK #1 99", "PUBREC #1 99")
		c.send(msg("t=\xff", 1), msg("t=ü\x00", 2, text...)).expect("PUBACK #1", "PUBREC #1")
		c.send(msg("t=\xc3", 0, text...)).expect("DISCONNECT 99", closed)
		b.knock("b", will("t", 0), func(p *wire.Connect) { p.Will.Payload, p.Will.Properties = []byte{0xff}, text }).
			expect("CONNACK 99", closed)
		witness.expect("t=\xff", "t=ü\x00")
		equal(t, "retained", b.sessions.Stats().Retained, 0)
	})
}

func TestFullDiskRefusesPublishesAndServesSubscribers(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.connect("reader", persistent).subscribe("t", 1).drop()
		b.disk.SetCapacity(b.disk.Used())
		c, stored := b.connect("a"), 0
		for ; ; stored++ {
			if line := c.send(msg(fmt.Sprintf("t=%-100000d", stored), 1)).await().line; line != "PUBACK #1" {
				equal(t, "the refusal", line, "DISCONNECT 97")
				break
			}
		}
		expectSeries(t, b.connect("reader", persistent).drain(), stored)
	})
}

func TestPropertiesArriveUnchanged(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		properties := none.AddInt(wire.PayloadFormat, 1).AddInt(wire.MessageExpiry, 9).AddString(wire.ContentType, "").
			AddString(wire.ResponseTopic, "r").AddString(wire.CorrelationData, "\x00\xff")
		for _, name := range []string{"b", "a", "b", "content-type", "_mqtt", ""} {
			properties = properties.AddUser([]byte(name), []byte("two\nlines"))
		}
		live, old := b.connect("a").subscribe("t", 0), b.connect("old", v311).subscribe("t", 0)
		b.publish(retained(msg("t=x", 1, properties...)))
		old.expect("t=x")
		equal(t, "live", string(live.await().properties), string(properties))
		equal(t, "retained", string(b.connect("b").subscribe("t", 0).await().properties), string(properties))
		b.connect("c", will("t", 0), func(p *wire.Connect) { p.Will.Properties = properties }).drop()
		equal(t, "will", string(live.await().properties), string(properties))
	})
}

func TestTopicAliasesBothWays(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		c, one := b.connect("a", with(wire.TopicAliasMaximum, 1)).subscribe("t/+", 0), none.AddInt(wire.TopicAlias, 1)
		b.connect("b", persistent).send(msg("t/a=1", 0, one...), msg("=2", 0, one...), msg("t/b=3", 0, one...), msg("=4", 0, one...))
		c.expect("t/a=1 alias:1", "=2 alias:1", "t/b=3", "t/b=4")
		b.connect("b", persistent).send(msg("=5", 0, one...)).expect("DISCONNECT 82", closed)
	})
}

func TestClientGetsNoMoreThanItAccepts(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		c := b.connect("a", persistent, with(wire.ReceiveMaximum, 2), with(wire.MaximumPacketSize, 50)).subscribe("t", 2)
		b.publish(msg("t="+strings.Repeat("x", 50), 1), msg("t=a", 2), msg("t=b", 1), msg("t=c", 1), msg("t=d", 1))
		c.expect("t=a q2 #2", "t=b q1 #3")
		c.send(ack(wire.PUBACK, 2), ack(wire.PUBCOMP, 2)).expect() // neither fits the message's state
		c.send(&wire.Ack{Type: wire.PUBREC, PacketID: 2, Code: wire.UnspecifiedError}).expect("t=c q1 #4")
		c = b.connect("a", persistent, with(wire.ReceiveMaximum, 1))
		c.expect("t=b q1 #3 dup")
		c.send(ack(wire.PUBACK, 3)).expect("t=c q1 #4 dup")
		equal(t, "dropped", b.sessions.Stats().Dropped, 1)
	})
}

func TestMessagesExpire(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.connect("a", persistent).subscribe("t/+", 1).drop()
		short, long := none.AddInt(wire.MessageExpiry, 5), none.AddInt(wire.MessageExpiry, 8)
		b.publish(retained(msg("t/a=x", 1, short...)), retained(msg("t/b=x", 1, long...)), retained(msg("t/c="+large, 1, short...)))
		time.Sleep(5 * time.Second)
		b.connect("a", persistent).expect("t/b=x q1 #2 expiry:3")
		b.connect("b").subscribe("t/+", 0).expect("t/b=x retain expiry:3")
		equal(t, "keys of retained messages", len(b.keys("r/"))+len(b.keys("l/")), 1)
	})
}

// large is a payload that no key of the store has room for.
var large = strings.Repeat("L", 1<<20+1)

func TestRetainedMessagesOutliveRetention(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		shards := b.store.Stats().Shards
		for _, payload := range []string{"small", large, "2" + large, "small again", large} {
			b.publish(retained(msg("t=replaced", 1)), retained(msg("t="+payload, 1)), msg("t=not retained", 1))
			b.trim("t")
			b.cutPower()
			c := b.connect("a").subscribe("t", 2)
			got := c.expect(fmt.Sprintf("t=%.20s q1 #1 retain", payload))
			equal(t, "size", len(got[0].publish.Payload), len(payload))
			c.drop()
		}
		c := b.connect("a").subscribeWith("t", wire.Subscription{RetainHandling: wire.SendNoRetained})
		b.publish(retained(msg("t=", 1)))
		c.expect("t=")
		c.drop()
		b.expectNoKeys()
		equal(t, "shards", b.store.Stats().Shards, shards+1)
	})
}

func TestRetainedMessagesComeBeforeNewOnesAndOverAReconnect(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		messages := series("t/%04[1]d=%[1]d", 1, 601)
		for _, m := range messages[:600] {
			retained(m)
		}
		b.publish(messages[:600]...)
		c := b.connect("a", persistent).subscribe("t/+", 1)
		b.publish(messages[600])
		equal(t, "in flight", len(c.take()), 256)
		expectSeries(t, b.connect("a", persistent).drain(), 601)
	})
}

func TestQoS0WaitsForNoSyncAndCausesOneASecond(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		own, member := b.connect("a").subscribe("t/#", 0), b.connect("b").subscribe("$share/g/t/#", 0)
		b.publish(msg("t/start=x", 0))
		time.Sleep(3 * time.Second)
		own.take()
		member.take()
		before := b.store.Stats().Syncs
		for range 100 {
			b.connect("sensor").send(retained(msg("t/plug=on", 0))).drop()
			own.expect("t/plug=on")
			member.expect("t/plug=on")
			time.Sleep(50 * time.Millisecond)
		}
		if syncs := b.store.Stats().Syncs - before; syncs > 5 {
			t.Errorf("100 messages in 5 s have cost %d syncs", syncs)
		}
	})
}
