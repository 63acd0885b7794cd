package mqtt

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/viewlayer/vhostquota"
)

func withDiskAlarm(s *setup) {
	s.freeMin = 1 << 30
	s.disk.SetCapacity(2 << 30)
}

func (b *broker) raiseAlarm() (end func()) {
	resize := func(bytes int64) {
		b.disk.SetCapacity(bytes)
		time.Sleep(time.Second)
	}
	resize(64 << 20)
	return func() { resize(2 << 30) }
}

// limitStorage sets a quota that is reached after so many messages. Call it before any publish.
func (b *broker) limitStorage(messages int64) (end func()) {
	var hasEnded atomic.Bool
	b.topics.Quotas().Limits.Reader = func(_, name string) func() (int64, bool) {
		return func() (int64, bool) {
			return 0, name == vhostquota.Bytes.LimitName() && !hasEnded.Load() && b.sessions.Stats().Published >= messages
		}
	}
	return func() {
		hasEnded.Store(true)
		time.Sleep(time.Second)
	}
}

func TestBlockedPublisherWaitsOrIsDisconnected(t *testing.T) {
	t.Parallel()
	for name, block := range map[string]func(*broker) func(){
		"disk alarm":    (*broker).raiseAlarm,
		"storage quota": func(b *broker) func() { return b.limitStorage(0) },
	} {
		t.Run(name, func(t *testing.T) {
			scene(t, func(t *testing.T, b *broker) {
				end := block(b)
				witness := b.connect("witness").subscribe("t", 0)
				b.connect("a").send(msg("t=resent", 1)).expect("DISCONNECT 97", closed)
				b.connect("a").send(msg("t=resent", 2)).expect("DISCONNECT 97", closed)

				old := b.connect("a").send(msg("t=replaced", 0))
				old.expect()
				c := b.connect("a").send(msg("t=late", 0))
				old.expect("DISCONNECT 8E", closed)
				time.Sleep(blockMax + time.Second)
				c.expect("DISCONNECT 97", closed)

				c = b.connect("a", v311, keepAlive(5)).send(msg("t=1", 0), msg("t=2", 1))
				time.Sleep(blockMax / 2)
				c.expect()
				end()
				c.expect("PUBACK #1")
				witness.expect("t=1", "t=2")
			}, withDiskAlarm)
		})
	}
}

func TestAcknowledgementWaitsForAnEarlierPublish(t *testing.T) {
	for name, c := range map[string]struct {
		qos   byte
		waits time.Duration
	}{"blocked": {0, blockMax + time.Second}, "disconnected": {1, 0}} {
		t.Run(name, func(t *testing.T) {
			scene(t, func(t *testing.T, b *broker) {
				worker := b.connect("worker", lasting(600)).subscribe("jobs", 1)
				b.publish(msg("jobs=1", 1), msg("jobs=2", 1))
				first, second := worker.await(), worker.await()
				end := b.raiseAlarm()
				worker.send(ack(wire.PUBACK, first.id), msg("results=2", c.qos), ack(wire.PUBACK, second.id))
				time.Sleep(c.waits)
				worker.expect("DISCONNECT 97", closed)
				end()
				equal(t, "the repeated jobs", strings.Join(b.connect("worker", lasting(600)).drain(), " "), "2")
			}, withDiskAlarm)
		})
	}
}

// The limit of retained messages splits the batch, and its first part uses up the quota.
func TestBlockedBatchStoresNoMessageTwice(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		end := b.limitStorage(1)
		witness := b.connect("witness").subscribe("t/#", 0)
		c := b.connect("a").send(retained(msg("t/a=1", 0)), msg("t/b=2", 0), retained(msg("t/c=3", 1)))
		c.expect()
		end()
		c.expect("PUBACK #1 97")
		witness.expect("t/a=1", "t/b=2")
	}, func(s *setup) { s.view.Limits.Retained = 1 })
}

func largeWill(p *wire.Connect) { p.Will.Payload = make([]byte, 60_000) }

func TestDiskAlarmBoundsWillsAndLocksNoClientOut(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		member := b.connect("member", will("state", 0)).subscribe("$share/g/jobs", 1)
		b.publish(msg("jobs=1", 1))
		member.await()
		other := b.connect("other").subscribe("$share/g/jobs", 1)
		witness, end := b.connect("witness").subscribe("state", 1), b.raiseAlarm()
		for range 20 {
			b.connect("flapping", will("state", 0), largeWill).drop()
		}
		time.Sleep(time.Second)
		equal(t, "wills in 512 KiB", len(witness.drain()), 9)

		member.drop()
		equal(t, "the returned job", string(other.await().publish.Payload), "1")
		end()
		equal(t, "wills that have waited", len(witness.drain()), 2)
	}, withDiskAlarm)
}
