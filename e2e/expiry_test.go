package e2e

import (
	"errors"
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// The test watches through Kafka and with purges, which neither expire the watched messages nor
// count as use of a queue. So the broker has to act by itself.
func TestMessagesAndQueuesExpireAfterACrash(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "short", amqp.Table{"x-message-ttl": 500, "x-ack-policy": "delete"})
	client.Declare(t, ch, "long", amqp.Table{"x-message-ttl": 3_600_000, "x-expires": 3_600_000})
	client.PublishConfirmed(t, conn, "short", "from AMQP")
	client.Produce(t, client.Kafka(t, b),
		&kgo.Record{Topic: "short", Value: []byte("postdated"), Timestamp: time.Now().Add(30 * time.Minute)},
		&kgo.Record{Topic: "long", Value: []byte("backdated"), Timestamp: time.Now().Add(-24 * time.Hour)})
	client.Declare(t, ch, "unused", amqp.Table{"x-expires": 500})
	must(t, b.Kill())
	must(t, b.Start())

	await(t, "the messages to expire", func() error {
		if first, _ := client.Bounds(t, b, "short"); first[0] != 2 {
			return fmt.Errorf("the first offset is %d", first[0])
		}
		return nil
	})
	ch = client.OpenChannel(t, client.DialAMQP(t, b))
	if d := client.Get(t, ch, "long"); string(d.Body) != "backdated" {
		t.Errorf("got %q", d.Body)
	}
	await(t, "the queue to expire", func() error {
		_, err := ch.QueuePurge("unused", false)
		if e, ok := errors.AsType[*amqp.Error](err); ok && e.Code == amqp.NotFound {
			return nil
		}
		return errors.Join(errors.New("a purge is not answered with 404"), err)
	})
}
