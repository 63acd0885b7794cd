package e2e

import (
	"context"
	"fmt"
	"testing"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// Each reader passes aborted records before and between two messages. In the queue "jobs" it also
// passes one message that a worker has taken, which is its only miss.
func TestAbortedRecordsAreNoMiss(t *testing.T) {
	t.Parallel()
	b := startKeeping(t)
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "jobs", deletesAtAck)
	client.Declare(t, ch, "events", amqp.Table{"x-queue-type": "stream"})

	var start kadm.Offsets
	start.AddOffset("jobs", 0, 0, -1)
	must(t, kadm.NewClient(client.Kafka(t, b)).CommitAllOffsets(t.Context(), "billing", start))
	device := &paho.Connect{ClientID: "device", Properties: &paho.ConnectProperties{SessionExpiryInterval: new(uint32(600))}}
	session := client.ConnectPaho(t, b, device)
	_, err := session.Subscribe(t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: "jobs/#", QoS: 1}}})
	must(t, err)
	must(t, session.Disconnect(&paho.Disconnect{}))
	await(t, "the session is offline", func() error {
		if n, err := admin.ReadMetric(b, "polylog_mqtt_subscriptions"); n != 0 || err != nil {
			return fmt.Errorf("%v subscriptions: %v", n, err)
		}
		return nil
	})
	streamed := client.ReadStream(t, b, "events", 10, "first")

	producer := client.Kafka(t, b, kgo.TransactionalID("checkout"))
	for _, value := range []string{"aborted", "taken", "aborted", "first", "aborted", "last"} {
		client.Transact(t, producer, value, "jobs", "events")
		must(t, producer.EndTransaction(t.Context(), value != "aborted"))
	}
	getWithoutAck(t, ch, "jobs", 1)
	must(t, b.Settle())

	for string(client.Next(t, streamed).Body) != "last" {
	}
	session = client.ConnectPaho(t, b, device)
	for string(client.Arrival(t, session.Messages).Payload) != "last" {
	}
	client.PollUntil(t, joinGroup(t, b, "billing", "jobs"), 2, func(context.Context) error { return nil })
	await(t, "the misses are counted", func() error {
		kafka, mqtt, stream := missed(b, "kafka", "jobs"), missed(b, "mqtt", "jobs"), missed(b, "amqp", "events")
		if kafka != 1 || mqtt != 1 || stream != 0 {
			return fmt.Errorf("the group has missed %v, the session %v and the stream's consumer %v; want 1, 1 and 0", kafka, mqtt, stream)
		}
		return nil
	})
	client.ReadAsShareGroup(t, b, "jobs", "audit", 2)
	if n := missed(b, "kafka", "jobs"); n != 1 {
		t.Errorf("a share group that begins at the first record raises the misses to %v", n)
	}
}
