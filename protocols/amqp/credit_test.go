package amqp

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// refusedConsumers returns a ledger with n consumers that have taken all the credit they can get.
func refusedConsumers(n, prefetch, channelPrefetch int) (*ledger, []*consumer) {
	l := &ledger{limit: channelPrefetch}
	l.init(1 << 20)
	cs := make([]*consumer, n)
	for i := range cs {
		cs[i] = &consumer{ready: true, limit: prefetch}
		for l.reserve(cs[i], 1) > 0 {
			l.enter(cs[i], make([]queue.Delivery, 1))
		}
	}
	return l, cs
}

func (l *ledger) ack(tag uint64) (woken []*consumer) {
	es, _ := l.take(tag, false, nil)
	return l.free(es, nil)
}

func (l *ledger) lineLen() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.line.Len()
}

func TestAckWakesOnlyItsOwnConsumer(t *testing.T) {
	t.Parallel()
	l, cs := refusedConsumers(1000, 1, 0)
	if woken := l.ack(500); !slices.Equal(woken, cs[499:500]) {
		t.Errorf("%d consumers were woken, want the one whose delivery was acknowledged", len(woken))
	}
}

func TestChannelCreditGoesToConsumersInTurn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l, cs := refusedConsumers(100, 0, 1)
		l.dismiss(cs[0])
		for i, c := range cs[1:] {
			if woken := l.ack(uint64(i + 1)); len(woken) != 1 || woken[0] != c {
				t.Fatalf("ack %d woke %d consumers, want the next in line", i+1, len(woken))
			}
			l.enter(c, make([]queue.Delivery, l.reserve(c, 5)))
			time.Sleep(time.Second)
		}
	})
}

func TestUnusedChannelCreditIsPassedOn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l, cs := refusedConsumers(10_000, 0, 1)
		l.ack(1)
		time.Sleep(20 * recheckAfter)
		if n := l.lineLen(); n != 0 {
			t.Fatalf("%d consumers still wait behind others whose queues are empty", n)
		}
		l.reserve(cs[0], 1)
		l.reserve(cs[1], 1)
		l.release(cs[0], 1)
		time.Sleep(2 * recheckAfter)
		if l.lineLen() != 0 {
			t.Error("a consumer still waits for credit that another has released")
		}
	})
}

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
