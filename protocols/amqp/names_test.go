package amqp

import (
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestLineBreaksAreRemovedFromNames(t *testing.T) {
	t.Parallel()
	withTimedQueue(t, nil, func(q timedQueue) {
		if declared, err := q.QueueDeclare("\njo\rbs\r\n", true, false, false, false, nil); declared.Name != "jobs" {
			q.t.Fatalf("the queue is called %q: %v", declared.Name, err)
		}
		q.check(q.ExchangeDeclare("x\n", "fanout", true, false, false, false, nil))
		q.check(q.ExchangeBind("x\r", "", "amq.fanout\n", false, nil))
		q.check(q.QueueBind("jobs\n", "", "\nx", false, nil))
		q.check(q.Publish("amq.fanout", "", false, false, client.Publishing{Body: []byte("bound")}))
		put(q.t, q.Channel, "jobs\n", "by name")
		q.takeAll("jobs\n", "bound", "by name")
		q.check(q.ExchangeDelete("x\n", false, false))
		refusedWith(q.t, q.ExchangeDeclarePassive("x", "fanout", true, false, false, false, nil), wire.NotFound)
	})
}

func TestAnExistingQueueKeepsTheLineBreakInItsName(t *testing.T) {
	t.Parallel()
	withTimedQueue(t, nil, func(q timedQueue) {
		_, err := q.b.topics.Create(q.t.Context(), topic.Spec{Namespace: "/", Name: "q\n", Partitions: 1, Durable: true})
		q.check(err)
		put(q.t, q.Channel, "q\n", "m")
		q.takeAll("q")
		q.takeAll("q\n", "m")
	})
}
