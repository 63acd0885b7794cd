package amqp

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

// backlog is how many messages wait for a stalled consumer: more than its writer has room for.
const backlog = 30

// stalledConsumer returns a consumer without prefetch whose buffers are full.
func stalledConsumer(b *broker, heartbeat uint16) *raw {
	r := b.login(func(_ *wire.ConnectionStartOk, ok *wire.ConnectionTuneOk) { ok.Heartbeat = heartbeat })
	r.channel(1)
	r.send(1, &wire.QueueDeclare{Queue: []byte("orders"), Durable: true})
	expect[wire.QueueDeclareOk](r, 1)
	r.send(1, &wire.BasicConsume{Queue: []byte("orders")})
	expect[wire.BasicConsumeOk](r, 1)
	for range backlog {
		r.publish(1, "orders", strings.Repeat("x", 100_000))
	}
	time.Sleep(time.Second)
	return r
}

func TestSlowConsumerStaysWhileItIsHeardFrom(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		heartbeat uint16
		every     time.Duration
		send      []byte
	}{
		"heartbeats":                        {10, 10 * time.Second, wire.HeartbeatFrame},
		"heartbeats rarer than the timeout": {100, 100 * time.Second, wire.HeartbeatFrame},
		"requests whose answers wait":       {0, 50 * time.Second, (&wire.BasicQos{}).AppendFrame(nil, 1)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inBubble(t, func(t *testing.T, b *broker) {
				r := stalledConsumer(b, c.heartbeat)
				for range 8 {
					time.Sleep(c.every)
					r.write(c.send)
				}
				for got := 0; got < backlog; {
					f, err := r.frame()
					if err != nil {
						t.Fatalf("after %d messages: %v", got, err)
					}
					if f.Type == wire.FrameHeader {
						got++
					}
				}
			})
		})
	}
}

func TestSlowConsumerIsCutOffWhenItsHeartbeatsEnd(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, b *broker) {
		r := stalledConsumer(b, 10)
		for range 8 {
			time.Sleep(10 * time.Second)
			r.write(wire.HeartbeatFrame)
		}
		time.Sleep(21 * time.Second)
		synctest.Wait()
		if f := b.server.Stats(); f.Consumers != 0 || f.HeartbeatsMissed != 1 {
			t.Errorf("two heartbeats later: %+v", f)
		}
		b.ready("orders", backlog)
		seed.Await(t, "the socket is closed", func() bool { return b.server.Stats().Connections == 0 })
	})
}
