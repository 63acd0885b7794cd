package mqtt

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
)

// withMemory gives the broker a budget that one large message fills.
func withMemory(s *setup) { s.options.Memory = budget.New(512 << 10) }

func largeMessage(topic string) *wire.Publish { return msg(topic+"="+strings.Repeat("x", 600_000), 0) }

func (b *broker) memory() budget.Stats {
	synctest.Wait()
	return b.options.Memory.Stats()
}

func (b *broker) evictStalled() {
	b.options.Memory.Sweep(time.Second, time.Second)
	time.Sleep(2 * farewell)
}

func TestSilentPublisherDoesNotStarveOthers(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		subscriber := b.connect("subscriber").subscribe("a", 0)
		packet := raw(largeMessage("a").Append(nil, wire.V5))
		silent := b.connect("silent").send(packet[:100])
		equal(t, "bytes reserved for an announcement", b.memory().Used[budget.Incoming], 0)
		silent.send(packet[100:100_000])
		go b.connect("waiting", keepAlive(5)).send(packet)
		go b.connect("replaced").send(packet)
		equal(t, "waiting", b.memory().Waiting, 2)
		b.connect("replaced").send(msg("a=small", 0))
		equal(t, "waiting after a takeover", b.memory().Waiting, 1)
		equal(t, "small messages", len(subscriber.drain()), 1)

		time.Sleep(time.Minute) // far beyond the keep alive of the client that waits
		b.evictStalled()
		equal(t, "the silent client's packet", silent.await().line, "DISCONNECT"+describeCodes(wire.QuotaExceeded))
		equal(t, "large messages", len(subscriber.drain()), 1)
		equal(t, "bytes reserved in the end", b.memory().Used[budget.Incoming], 0)
	}, withMemory)
}

func TestIdlePublisherWithoutKeepAliveReleasesItsReadBuffer(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		subscriber := b.connect("subscriber").subscribe("a", 0)
		publisher := b.connect("publisher", keepAlive(0))
		for range 2 {
			publisher.send(largeMessage("a"))
			equal(t, "messages", len(subscriber.drain()), 1)
			busy := b.memory().Used[budget.Spare]
			time.Sleep(2 * shrinkAfter)
			if freed := busy - b.memory().Used[budget.Spare]; freed < busyBytes {
				t.Errorf("%d of %d spare bytes were released", freed, busy)
			}
		}
	}, func(s *setup) { s.options.Memory = budget.New(1 << 30) })
}

func TestSubscribersThatDoNotReadDoNotStarveOthers(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.publish(msg("a=creates the topic", 0))
		for i := range 3 {
			b.connect(fmt.Sprint("deaf", i)).subscribe("a", 0).stall()
		}
		subscriber := b.connect("subscriber").subscribe("b", 0)
		b.publish(msg("a=the last one that they read", 0))
		b.publish(largeMessage("a"))
		if held := b.memory().Used[budget.Outgoing]; held < 600_000 {
			t.Errorf("the unread message holds %d bytes", held)
		}
		b.publish(largeMessage("b"))
		subscriber.expect()
		for range 3 { // a sweep spares those with much smaller write buffers
			b.evictStalled()
		}
		equal(t, "large messages", len(subscriber.drain()), 1)
		equal(t, "bytes held in the end", b.memory().Used[budget.Outgoing], 0)
	}, withMemory)
}
