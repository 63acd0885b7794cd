package mqtt

import (
	"testing"
	"time"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/viewlayer/session"
)

func TestSessionIsPresentUntilItExpiresOrIsDiscarded(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		visit := func(want bool, options ...option) {
			t.Helper()
			c := b.connect("a", options...).subscribe("t/+", 1).subscribe("$share/g/t", 1)
			equal(t, "session present", c.connack.SessionPresent, want)
			c.drop()
		}
		visit(false)
		b.expectNoKeys()
		visit(false, lasting(10))
		time.Sleep(9 * time.Second)
		visit(true, lasting(10))
		visit(false, lasting(10), clean)
		time.Sleep(11 * time.Second)
		b.expectNoKeys()
		visit(false, v311, persistent)
		equal(t, "sessions that are never due", len(b.keys("d/\x7f\xff")), 1)
		visit(true, lasting(0))
		b.connect("a", persistent).send(&wire.Disconnect{Properties: none.AddInt(wire.SessionExpiry, 0)})
		b.expectNoKeys()
	})
}

func TestDisconnectChangesTheExpiryInterval(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.connect("longer", lasting(1)).send(&wire.Disconnect{Properties: none.AddInt(wire.SessionExpiry, 60)})
		b.connect("shorter", lasting(session.Forever)).send(&wire.Disconnect{Properties: none.AddInt(wire.SessionExpiry, 1)})
		b.connect("forever", lasting(session.Forever)).drop()
		time.Sleep(30 * time.Second)
		equal(t, "sessions that are never due", len(b.keys("d/\x7f\xff")), 1)
		for id, want := range map[string]bool{"longer": true, "shorter": false, "forever": true} {
			equal(t, id, b.connect(id, persistent).connack.SessionPresent, want)
		}
	})
}

func TestReturningClientGetsWhatItMissedInOrder(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.publish(msg("t=too early", 1))
		c := b.connect("a", persistent).subscribe("t", 2)
		b.publish(msg("t=a", 1), msg("t=b", 1), msg("t=c", 2), msg("t=d", 2))
		c.expect("t=a q1 #1", "t=b q1 #2", "t=c q2 #3", "t=d q2 #4")
		c.send(ack(wire.PUBACK, 2), ack(wire.PUBREC, 4)).expect("PUBREL #4")
		time.Sleep(time.Minute)
		c.expect() // nothing is repeated on the same connection
		c.drop()
		b.publish(msg("t=not kept", 0), msg("t=e", 1))
		b.cutPower()
		b.connect("a", persistent).expect("t=a q1 #1 dup", "t=c q2 #3 dup", "PUBREL #4", "t=e q1 #5")
	})
}

func TestOfflineSessionReadsTopicsThatAreCreatedLater(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.connect("a", persistent).subscribe("+/x", 1).drop()
		b.publish(msg("new/x=1", 1))
		b.connect("a", persistent).expect("new/x=1 q1 #1")
	})
}

func TestQoS2PublishIsStoredOnceOverPowerCuts(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.connect("reader", persistent).subscribe("t", 1).drop()
		b.connect("a", persistent).send(msg("t=0", 2), msg("t=0", 2)).expect("PUBREC #1", "PUBREC #1")
		b.cutPower()
		c := b.connect("a", persistent)
		c.send(msg("t=0", 2)).expect("PUBREC #1")
		c.send(ack(wire.PUBREL, 1)).expect("PUBCOMP #1")
		b.cutPower()
		b.connect("a", persistent).send(ack(wire.PUBREL, 1), msg("t=1", 2)).expect("PUBCOMP #1 92", "PUBREC #1")
		expectSeries(t, b.connect("reader", persistent).drain(), 2)
	})
}

func TestQoS2DeliveryHappensOnceOverPowerCuts(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		c := b.connect("a", persistent).subscribe("t", 2)
		b.publish(msg("t=x", 2))
		c.expect("t=x q2 #1")
		b.cutPower()
		c = b.connect("a", persistent)
		c.expect("t=x q2 #1 dup")
		c.send(ack(wire.PUBREC, 1)).expect("PUBREL #1")
		b.cutPower()
		c = b.connect("a", persistent)
		c.expect("PUBREL #1")
		c.send(ack(wire.PUBCOMP, 1), ack(wire.PUBREC, 9)).expect("PUBREL #9 92")
		c.drop()
		b.connect("a", persistent).expect()
	})
}

func TestCrashRepeatsOnlyRecentQoS1Messages(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		c := b.connect("a", persistent).subscribe("t", 1)
		b.publish(series("t=%d", 1, 3)...)
		c.drain()
		time.Sleep(2 * time.Second)
		b.publish(msg("t=recent", 1))
		b.cutPower()
		b.connect("a", persistent).expect("t=recent q1 #4")
	})
}

func TestRetentionOvertakesASession(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		c := b.connect("a", persistent).subscribe("t", 2)
		b.publish(msg("t=in flight", 1), msg("t=in flight", 2))
		c.drop()
		b.publish(msg("t=lost", 1))
		b.trim("t")
		b.publish(msg("t=kept", 1))
		time.Sleep(3 * time.Second) // for the cache of pages
		b.connect("a", persistent).expect("PUBREL #2", "t=kept q1 #3")
		equal(t, "overtaken", b.sessions.Stats().Overtaken, 3)
	})
}

func TestWillIsPublishedUnlessTheClientWithdrawsIt(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		heir := b.connect("heir").subscribe("w", 0)
		for _, end := range []func(*client){
			(*client).drop,
			func(c *client) { c.send(&wire.Disconnect{Code: wire.DisconnectWithWill}) },
			func(c *client) { c.send(raw("\x00\x00")) },
			func(*client) { time.Sleep(3 * time.Second) },
			func(c *client) {
				b.connect("a", persistent).drop()
				c.expect("DISCONNECT 8E", closed)
			},
		} {
			end(b.connect("a", will("w", 0), keepAlive(2), persistent))
			heir.expect("w=gone")
		}
		b.connect("a", will("w", 0)).send(&wire.Disconnect{}).expect(closed)
		heir.expect()
	})
}

func TestWillWaitsForItsDelayOrTheEndOfTheSession(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		heir := b.connect("heir").subscribe("w", 0)
		after := func(d time.Duration, want ...string) {
			t.Helper()
			time.Sleep(d - time.Millisecond)
			heir.expect()
			time.Sleep(time.Second / 2)
			heir.expect(want...)
		}
		b.connect("a", will("w", 5), lasting(6)).drop()
		after(5*time.Second, "w=gone")
		b.connect("b", will("w", 60), lasting(3)).drop()
		after(3*time.Second, "w=gone")
		b.connect("c", will("w", 5), persistent).drop()
		b.connect("c", persistent)
		after(10 * time.Second)
		b.connect("d", will("w", 5), persistent).drop()
		b.connect("d")
		heir.expect("w=gone")
	})
}

func TestWillsSurviveACrash(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.connect("a", will("w/now", 0), func(p *wire.Connect) { p.Will.Retain = true })
		b.connect("b", will("w/later", 5), persistent)
		b.cutPower()
		heir := b.connect("heir").subscribe("w/#", 0)
		heir.expect("w/now=gone retain")
		time.Sleep(6 * time.Second)
		heir.expect("w/later=gone")
	})
}

func TestDiscardedSessionStaysGoneAfterAPowerCut(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.connect("a", persistent).drop()
		b.connect("a")
		b.cutPower()
		equal(t, "session present", b.connect("a", persistent).connack.SessionPresent, false)
	})
}

func TestDisconnectCountsAfterAWriteHasFailed(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		heir, c := b.connect("heir").subscribe("w", 0), b.connect("a", will("w", 0))
		c.stall()
		c.send(ping).expect("PINGRESP")
		c.send(ping)
		time.Sleep(time.Minute + lastWords/2)
		c.send(&wire.Disconnect{})
		time.Sleep(time.Second)
		heir.expect()
	})
}
