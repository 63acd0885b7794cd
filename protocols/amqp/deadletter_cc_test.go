package amqp

import (
	"reflect"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/publish"
)

var ccKeys = []any{"copies"}

// rejectWithCC publishes a message with a CC header to the queue, and rejects it. The header names
// the queue "copies", which does not exist until then.
func (q timedQueue) rejectWithCC() {
	q.t.Helper()
	q.check(q.Publish("", q.name, false, false, client.Publishing{Body: []byte("m"), Headers: client.Table{"CC": ccKeys}}))
	d := q.expectGet("m", 0)
	q.declareWith("copies", nil)
	q.check(q.QueueBind("copies", "copies", "amq.direct", false, nil))
	q.check(d.Reject(false))
}

// The expected headers and routes are those of RabbitMQ 4.2.
func TestDeadLetterWithANewKeyShowsCCButIsNotRoutedByIt(t *testing.T) {
	t.Parallel()
	args := client.Table{"x-dead-letter-exchange": "amq.direct", "x-dead-letter-routing-key": "new", "x-dead-letter-strategy": "at-least-once"}
	withTimedQueue(t, args, func(q timedQueue) {
		t := q.t
		get := func(queue string) client.Delivery {
			t.Helper()
			d, _, err := q.Get(queue, false)
			if q.check(err); !reflect.DeepEqual(d.Headers["CC"], ccKeys) {
				t.Fatalf("queue %s delivered %+v", queue, d)
			}
			q.takeAll("copies")
			return d
		}
		q.declareWith("second", client.Table{"x-dead-letter-exchange": "amq.topic", "x-requeue": "tail"})
		q.declareWith("third", nil)
		q.rejectWithCC() // the letter is parked
		q.check(q.QueueBind("copies", "copies", "amq.topic", false, nil))
		q.check(q.QueueBind("second", "new", "amq.direct", false, nil))
		q.check(q.QueueBind("third", "new", "amq.topic", false, nil))
		_, err := q.b.queues.NewExpirer().Round(t.Context())
		q.check(err)

		q.check(get("second").Reject(true))
		q.check(get("second").Reject(false))
		d := get("third")
		if keys := d.Headers["x-death"].([]any)[0].(client.Table)["routing-keys"]; !reflect.DeepEqual(keys, []any{"new"}) {
			t.Errorf("the second death has the routing keys %v", keys)
		}
		q.check(d.Reject(true))

		third, err := q.b.queues.Find("/", "third", "")
		q.check(err)
		_, err = third.Redrive(t.Context(), "", 1)
		q.check(err)
		q.check(get("second").Reject(false))

		// A client that publishes the letter again asks for its CC keys anew.
		q.check(q.Publish("amq.direct", "none", false, false, client.Publishing{Body: []byte("again"), Headers: get("third").Headers}))
		q.takeAll("copies", "again")
	})
}

func TestDeadLetterWithANewKeyIgnoresCCAfterADelay(t *testing.T) {
	t.Parallel()
	withTimedQueue(t, client.Table{"x-dead-letter-exchange": "later", "x-dead-letter-routing-key": "new"}, func(q timedQueue) {
		t := q.t
		q.check(q.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, client.Table{"x-delayed-type": "direct"}))
		for _, name := range []string{"new", "copies"} {
			q.declareWith(name, nil)
			q.check(q.QueueBind(name, name, "later", false, nil))
		}
		q.check(q.Publish("", "q", false, false, client.Publishing{Body: []byte("m"), Headers: client.Table{"CC": ccKeys, "x-delay": 1000}}))
		q.check(q.expectGet("m", 0).Reject(false))

		inbox, _ := publish.FindInbox(q.b.store)
		chunk, err := q.b.store.Read(inbox, 0, 1<<20, nil)
		q.check(err)
		records := chunk.Batches[0].Iter(nil)
		if !records.Next() {
			t.Fatal("the letter is not delayed")
		}
		var to exchange.Route
		q.check(q.b.server.o.Router.RouteDue(records.Record(), &to))
		if len(to.Queues) != 1 || to.Queues[0].Name != "new" {
			t.Errorf("the due letter goes to %d queues", len(to.Queues))
		}
	})
}
