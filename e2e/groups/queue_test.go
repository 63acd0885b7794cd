package groups

import (
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

const (
	queueName = "orders"
	patience  = 2 * time.Minute
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// queue is the AMQP side of a test. It receives every message, so that the test can acknowledge any
// of them. Kafka sees a message until it is acknowledged.
type queue struct {
	t          *testing.T
	channel    *amqp.Channel
	deliveries <-chan amqp.Delivery
	published  int64 // also the next message's offset and body
}

func openQueue(t *testing.T, address string) *queue {
	conn, err := amqp.Dial("amqp://guest:guest@" + address)
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	q := &queue{t: t}
	q.channel, err = conn.Channel()
	must(t, err)
	_, err = q.channel.QueueDeclare(queueName, true, false, false, false, amqp.Table{"x-ack-policy": "delete"})
	must(t, err)
	q.deliveries, err = q.channel.Consume(queueName, "", false, false, false, false, nil)
	must(t, err)
	return q
}

// publish publishes n messages and returns their deliveries.
func (q *queue) publish(n int) []amqp.Delivery {
	for range n {
		must(q.t, q.channel.Publish("", queueName, false, false, amqp.Publishing{Body: fmt.Append(nil, q.published)}))
		q.published++
	}
	all := make([]amqp.Delivery, n)
	late := time.After(patience)
	for i := range all {
		select {
		case all[i] = <-q.deliveries:
		case <-late:
			q.t.Fatalf("AMQP delivered %d of %d messages", i, n)
		}
	}
	return all
}

// take acknowledges the messages and returns when they are deleted.
func (q *queue) take(messages ...amqp.Delivery) {
	for _, d := range messages {
		must(q.t, d.Ack(false))
	}
	_, err := q.channel.QueueDeclarePassive(queueName, true, false, false, false, nil)
	must(q.t, err)
}
