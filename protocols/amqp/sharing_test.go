package amqp

import (
	"strings"
	"testing"

	client "github.com/rabbitmq/amqp091-go"
)

func TestATransactionStoresABodyOnceForAllQueues(t *testing.T) {
	t.Parallel()
	b, queues, body := newBroker(t), []string{"a", "b", "c"}, strings.Repeat("x", 100_000)
	a := b.app(queues...)
	for _, q := range queues {
		a.bind("amq.fanout", q, "", nil)
	}
	a.ok(a.Tx())
	a.ok(a.PublishWithContext(t.Context(), "amq.fanout", "", false, false, client.Publishing{Body: []byte(body)}))
	a.ok(a.TxCommit())
	if n := b.store.Stats().LogBytes; n > 130_000 {
		t.Errorf("the log has %d bytes", n)
	}
	for _, q := range queues {
		if d := a.get(q); string(d.Body) != body {
			t.Errorf("queue %s has another body, of %d bytes", q, len(d.Body))
		}
	}
}
