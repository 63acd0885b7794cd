package mqtt

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/viewlayer/session"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestFiltersMatchLiveAndRetainedMessagesAlike(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		long := strings.Repeat("x", 256)
		want := map[string]string{
			"#": "/ /a __claims a a/ a/b a/b/c amq.x ü " + long, "a/#": "a a/ a/b a/b/c", "a/+": "a/ a/b", "+/+": "/ /a a/ a/b",
			"/+": "/ /a", "+/b/#": "a/b a/b/c", "$x/#": "$x/b", "__claims": "__claims", long: long, "b": "",
		}
		live := map[string]*client{}
		for filter := range want {
			live[filter] = b.connect("").subscribe(filter, 0)
		}
		for name := range strings.FieldsSeq(want["#"] + " $x/b") {
			b.publish(retained(msg(name+"="+name, 1)))
		}
		for filter, names := range want {
			for _, c := range []*client{live[filter], b.connect("").subscribe(filter, 0)} {
				equal(t, filter, fmt.Sprint(slices.Sorted(slices.Values(c.drain()))), fmt.Sprint(slices.Sorted(strings.FieldsSeq(names))))
			}
		}
	})
}

func TestBadFilterDoesNotSpoilItsPacket(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		c, deep := b.connect("a"), strings.Repeat("/", session.LevelsMax)
		c.send(subscription(1, "a#", "a", "#/a", "a/b+", "$share/g", "$share/+/a", deep, "b", "c", "a")).
			expect("SUBACK 8F 01 8F 8F 8F 8F 8F 01 97 01")
		c.send(unsubscription("a c a# a")).expect("UNSUBACK 00 11 8F 11")
		b.connect("b", v311).send(subscription(2, "a#", "a")).expect("SUBACK 80 02")
	}, func(s *setup) { s.view.Limits.Subscriptions = 2 })
}

func TestOverlappingSubscriptionsGetOneMessage(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		id := func(n uint32) wire.Properties { return none.AddInt(wire.SubscriptionIdentifier, n) }
		c := b.connect("a", persistent).subscribeWith("t/#", wire.Subscription{QoS: 2}, id(1)...).
			subscribeWith("t/+", wire.Subscription{QoS: 1}, id(2)...).subscribeWith("t/#", wire.Subscription{}, id(3)...)
		b.publish(msg("t/a=1", 2), msg("t=2", 2))
		c.expect("t/a=1 q1 #1 sub:3 sub:2", "t=2 sub:3")
		b.connect("a", persistent).expect("t/a=1 q1 #1 dup sub:3 sub:2")
	})
}

func TestSubscriptionOptions(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.publish(retained(msg("t=old", 0)))
		c, ifNew := b.connect("a", persistent), wire.Subscription{RetainHandling: wire.SendRetainedIfNew}
		c.subscribeWith("t", ifNew).expect("t=old retain")
		c.subscribeWith("t", ifNew).expect()
		c.subscribe("t", 0).expect("t=old retain")
		c.send(retained(msg("t=own", 0))).expect("t=own")
		c.subscribeWith("t", wire.Subscription{NoLocal: true, RetainAsPublished: true, RetainHandling: wire.SendNoRetained})
		c = b.connect("a", persistent)
		c.send(msg("t=own", 0)).expect()
		b.publish(retained(msg("t=new", 0)))
		c.expect("t=new retain")
	})
}

func TestNewSubscriptionSkipsTheBacklogOfItsSession(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		c := b.connect("a", persistent, with(wire.ReceiveMaximum, 1)).subscribe("t/a", 1)
		b.publish(msg("t/a=0", 1), msg("t/a=1", 1), msg("t/b=too early", 1))
		c.take()
		c.subscribe("t/b", 1).drop()
		b.publish(msg("t/b=2", 1))
		expectSeries(t, b.connect("a", persistent).drain(), 3)
	})
}

func TestUnsubscribeCompletesMessagesInFlight(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		c := b.connect("a", persistent).subscribe("t", 2)
		b.publish(msg("t=1", 2))
		c.send(unsubscription("t")).expect("t=1 q2 #1", "UNSUBACK 00")
		b.publish(msg("t=2", 2))
		c = b.connect("a", persistent)
		c.expect("t=1 q2 #1 dup")
		c.subscribe("t", 2).send(ack(wire.PUBREC, 1)).expect("PUBREL #1")
	})
}

func TestSubscriptionsOutliveTheirTopic(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		own, member := b.connect("a").subscribe("t/+", 0), b.connect("b").subscribe("$share/g/t/+", 0)
		for i := range 3 {
			b.publish(series("t/%d=x", 1, 20)...)
			equal(t, "messages", len(own.drain())+len(member.drain()), 40)
			found, err := b.topics.Find("/", "t")
			must(t, err)
			equal(t, "partitions", len(found.Shards), 3)
			must(t, b.topics.Delete(t.Context(), found))
			time.Sleep(time.Duration(2*i) * time.Second)
		}
	}, func(s *setup) { s.view.Limits.Partitions = 3 })
}

func TestPrivateQueuesAreNotRead(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		for _, spec := range []topic.Spec{{Name: "temporary"}, {Name: "exclusive", Owner: "x"}} {
			spec.Namespace, spec.Partitions, spec.Hidden = "/", 1, true
			_, err := b.topics.Create(t.Context(), spec)
			must(t, err)
		}
		c := b.connect("a").subscribe("#", 0).subscribe("temporary/a", 0).subscribe("exclusive", 0)
		b.publish(msg("temporary/a=1", 1), msg("temporary/b=2", 1), msg("exclusive=3", 1))
		c.expect("temporary/a=1")
	})
}

func TestSystemTopics(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		c := b.connect("a").subscribe("$SYS/broker/clients/+", 1)
		c.expect("$SYS/broker/clients/connected=1 retain", "$SYS/broker/clients/disconnected=0 retain",
			"$SYS/broker/clients/total=1 retain")
		c.subscribe("$SYS/broker/messages/+", 0).
			expect("$SYS/broker/messages/received=3 retain", "$SYS/broker/messages/sent=6 retain")
		c.subscribe("$SYS/broker/retained messages/count", 0).take()
		all := b.connect("b").subscribe("#", 0)
		b.connect("offline", persistent).subscribe("t", 1).send(retained(msg("$x=1", 1))).drop()
		time.Sleep(systemEvery)
		b.server.PublishSystem()
		equal(t, "connected, disconnected, total, retained, received, sent", fmt.Sprint(c.drain()), "[2 1 3 1 9 15]")
		all.expect()
	})
}

func TestLoadIsAMovingAveragePerMinute(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.server.PublishSystem()
		for range time.Minute / systemEvery {
			b.publish(series("t=%d", 0, 10)...)
			time.Sleep(systemEvery)
			b.server.PublishSystem()
		}
		// After one minute at 60 a minute, the average over n minutes is 60 * (1 - e^(-1/n)).
		const load = "$SYS/broker/load/publish/received/"
		b.connect("a").subscribe(load+"+", 0).
			expect(load+"1min=37.93 retain", load+"5min=10.88 retain", load+"15min=3.87 retain")
	})
}

func TestSubscriptionBeginsAfterPublishesThatAreNotSyncedYet(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		c := b.connect("a").send(retained(msg("t/a=small", 0)), retained(msg("t/b="+large[:5000], 0)))
		c.subscribe("t/+", 0).send(msg("t/c=new", 0))
		time.Sleep(5 * time.Second)
		c.expect("t/a=small retain", "t/b="+large[:20]+" retain", "t/c=new")
	}, func(s *setup) { s.syncing = 100 * time.Millisecond })
}

func TestChangeOfSubscriptionsKeepsTheBacklog(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		for _, change := range [][]packet{
			{subscription(0, "t/a")},
			{subscription(1, "t/#"), unsubscription("t/a")},
			{subscription(1, "+/a"), unsubscription("t/a"), subscription(1, "#"), unsubscription("+/a")},
		} {
			b.connect("a", persistent, clean).subscribe("t/a", 1).drop()
			b.publish(series("t/a=%d", 1, 900)...)
			b.publish(msg("t/b=before the wider filter", 1))
			b.connect("a", persistent).send(change...).take()
			b.cutPower()
			expectSeries(t, b.connect("a", persistent).drain(), 900)
		}
	})
}

func TestManyChangesOfSubscriptionsKeepTheBacklog(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		var filters []string
		for i := range 400 {
			filters = append(filters, fmt.Sprint("t/", i))
		}
		c := b.connect("a", persistent, with(wire.ReceiveMaximum, 1)).send(subscription(1, filters...))
		b.publish(series("t/%[1]d=%[1]d", 1, 400)...)
		c.send(subscription(0, "t/+"), unsubscription(strings.Join(filters, " "))).take()
		expectSeries(t, b.connect("a", persistent).drain(), 400)
	})
}

func TestNewSubscriberNeverSeesARetainedValueGoBackwards(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.publish(retained(msg("t/a=on", 1)), retained(msg("t/valve=1", 1)))
		c := b.connect("a", with(wire.ReceiveMaximum, 1)).subscribe("t/#", 1)
		b.publish(retained(msg("t/valve=2", 1)), retained(msg("t/valve=3", 1)))
		equal(t, "payloads", fmt.Sprint(c.drain()), "[on 2 3]")
	})
}

// While the client is unsubscribed, the overtaking passes the newest value without sending it.
func TestARenewedSubscriptionEndsWithTheNewestRetainedValue(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		c := b.connect("a", with(wire.ReceiveMaximum, 1)).subscribe("+/jobs", 1).subscribe("t/+", 1)
		b.publish(msg("t/jobs=1", 1), msg("t/jobs=2", 1), retained(msg("t/valve=old", 1)), retained(msg("t/valve=new", 0)))
		c.expect("t/jobs=1 q1 #1")
		c.send(unsubscription("t/+")).take()
		c.subscribe("t/+", 1).send(ack(wire.PUBACK, 1))
		equal(t, "payloads", fmt.Sprint(c.drain()), "[2 old new]")
	})
}

func TestQoS0PassesAFullWindow(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		c := b.connect("a", with(wire.ReceiveMaximum, 1)).subscribe("t/jobs", 1).subscribe("t/reply", 0)
		b.publish(msg("t/jobs=1", 1), msg("t/jobs=2", 1), msg("t/reply=early", 1))
		c.expect("t/jobs=1 q1 #1", "t/reply=early")
		c.subscribe("reply", 0)
		b.publish(msg("reply=late", 0))
		c.expect("reply=late")
		c.send(ack(wire.PUBACK, 1))
		equal(t, "the rest", fmt.Sprint(c.drain()), "[2]")
	})
}
