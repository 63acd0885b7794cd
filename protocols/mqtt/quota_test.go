package mqtt

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/viewlayer/session"
)

func TestDeniedFilterIsRefusedAndOthersAreGranted(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		for _, version := range []option{clean, v311} {
			c := b.connect("c", version)
			ack := c.send(subscription(0, "#", "a/#", "$share/g/#")).expect("SUBACK 80 00 80")[0]
			equal(t, "the reason names the setting",
				strings.Contains(string(ack.properties), "mqtt.denied_filters"), c.version == wire.V5)
			b.publish(msg("b=1", 1), msg("a=2", 1))
			c.expect("a=2")
		}
	}, func(s *setup) { s.view.DeniedFilters = []string{"#"} })
}

func TestSessionLimitRefusesOnlyNewPersistentSessions(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.connect("for ever", lasting(session.Forever)).drop()
		b.connect("brief", lasting(60)).drop()
		b.connect("online", persistent)
		b.knock("new", persistent).expect("CONNACK 97", closed)
		b.cutPower()
		b.knock("new", persistent, v311).expect("CONNACK 88", closed)
		equal(t, "sessions", b.sessions.Stats().Sessions, 3)

		b.connect("not persistent")
		equal(t, "session present", b.connect("online", persistent).connack.SessionPresent, true)
		b.connect("online", persistent, clean)
		b.connect("not persistent").drop()
		time.Sleep(61 * time.Second)
		b.connect("new", persistent)
	}, func(s *setup) { s.view.Limits.Sessions = 3 })
}

func TestRetainedLimitRefusesOnlyNewTopics(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		reader, c := b.connect("reader").subscribe("t/#", 0), b.connect("c")
		keep := func(text string) packet { return retained(msg(text, 1)) }
		c.send(keep("t/a=1"), keep("t/b=2"), keep("t/c=3"), keep("t/a=4"), keep("t/b="), keep("t/d=5")).
			expect("PUBACK #1", "PUBACK #1", "PUBACK #1 97", "PUBACK #1", "PUBACK #1", "PUBACK #1")
		reader.expect("t/a=1", "t/b=2", "t/a=4", "t/b=", "t/d=5")

		// A refusal keeps neither the packet identifier nor the shard of a large message.
		c.send(retained(msg("t/e="+strings.Repeat("x", 5000), 2))).expect("PUBREC #1 97")
		equal(t, "shards of large messages", len(b.keys("l/")), 0)
		c.send(msg("t/e=6", 2)).expect("PUBREC #1")
		b.connect("old", v311).send(keep("t/f=7")).expect(closed)
		b.connect("dying", will("t/will", 0), func(p *wire.Connect) { p.Will.Retain = true }).drop()
		reader.expect("t/e=6", "t/will=gone")
		b.connect("late").subscribe("t/#", 0).expect("t/a=4 retain", "t/d=5 retain")
	}, func(s *setup) { s.view.Limits.Retained = 2 })
}

func TestExpiredRetainedMessagesMakeRoomWithoutASubscriber(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		brief := none.AddInt(wire.MessageExpiry, 5)
		b.publish(retained(msg("t/a="+strings.Repeat("x", 5000), 1, brief...)),
			retained(msg("t/b=stays", 1)), retained(msg("t/c=goes", 1, brief...)))
		time.Sleep(2 * time.Minute)
		equal(t, "retained messages", b.sessions.Stats().Retained, 1)
	}, func(s *setup) { s.view.Limits.Retained = 3 })
}

// The number of keys decides the memory of an offline session.
func TestOfflineSessionIsFoldedIntoItsHeader(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.connect("small", persistent).subscribe("a", 1).subscribe("$share/g/b", 1).drop()
		equal(t, "keys of a small session", len(b.keys("s/")), 1)

		const filters = 200 // more than a header holds
		c := b.connect("large", persistent, will("w", 5))
		for i := range filters {
			c.subscribe(fmt.Sprint("t/", i), 1)
		}
		c.drop()
		time.Sleep(6 * time.Second) // publishing the will rewrites the header
		b.publish(series("t/%d=%[1]d", 1, filters)...)
		b.cutPower()
		c = b.connect("large", persistent)
		expectSeries(t, c.drain(), filters)
		c.drop()
		time.Sleep(61 * time.Minute)
		b.expectNoKeys()
	})
}
