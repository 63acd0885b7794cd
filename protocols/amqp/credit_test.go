package amqp

import (
	"testing"
	"testing/synctest"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

func TestConsumersThatShareAPrefetchTakeTurns(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, b *broker) {
		r := b.login().withQueue("q")
		r.send(1, &wire.BasicQos{PrefetchCount: 1, Global: true})
		expect[wire.BasicQosOk](r, 1)
		for _, tag := range []string{"first", "second"} {
			r.send(1, &wire.BasicConsume{Queue: []byte("q"), ConsumerTag: []byte(tag)})
			expect[wire.BasicConsumeOk](r, 1)
		}
		b.login().withQueue("q", make([]string, 10)...)
		got := map[string]int{}
		for range 10 {
			d := expect[wire.BasicDeliver](r, 1)
			got[string(d.ConsumerTag)]++
			r.content(1)
			synctest.Wait()
			r.send(1, &wire.BasicAck{DeliveryTag: d.DeliveryTag})
		}
		if min(got["first"], got["second"]) < 4 {
			t.Errorf("the consumers got %v", got)
		}
	})
}
