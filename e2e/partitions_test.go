package e2e

import (
	"errors"
	"fmt"
	"testing"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
)

func growTopic(t *testing.T, b *harness.Broker, name string, partitions int) {
	t.Helper()
	res, err := kadm.NewClient(client.Kafka(t, b)).UpdatePartitions(t.Context(), partitions, name)
	must(t, errors.Join(err, res.Error()))
}

func TestAQueueGrowsUnderItsBindingsAndConsumers(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "orders", amqp.Table{"x-partitions": 2, "x-message-deduplication": true})
	must(t, ch.QueueBind("orders", "#", "amq.topic", false, nil))
	deliveries, err := client.OpenChannel(t, client.DialAMQP(t, b)).Consume("orders", "", false, false, false, false, nil)
	must(t, err)
	must(t, ch.Confirm(false))
	send := func(id string) {
		t.Helper()
		confirm, err := ch.PublishWithDeferredConfirm("amq.topic", id, false, false, amqp.Publishing{MessageId: id, Body: []byte(id)})
		if err != nil || !confirm.Wait() {
			t.Fatalf("%s is not confirmed: %v", id, err)
		}
	}
	sent := 0
	roundTrip := func() {
		t.Helper()
		send(fmt.Sprint(sent / 2)) // a duplicate, except for the first
		sent++
		send(fmt.Sprint(sent))
		for d := client.Next(t, deliveries); string(d.Body) != fmt.Sprint(sent); d = client.Next(t, deliveries) {
			if string(d.Body) != "0" {
				t.Fatalf("got %s, want %d", d.Body, sent)
			}
		}
	}
	roundTrip()
	growTopic(t, b, "orders", 6)
	await(t, "messages in all six partitions", func() error {
		roundTrip()
		_, ends := client.Bounds(t, b, "orders")
		for p := range int32(6) {
			if ends[p] == 0 {
				return fmt.Errorf("they end at %v", ends)
			}
		}
		return nil
	})
	client.Declare(t, ch, "orders", amqp.Table{"x-partitions": 2, "x-message-deduplication": true})
}

func TestReadersOfATopicReadItsNewPartitions(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	client.CreateTopic(t, b, "events", 1)
	device, shared := client.DialPaho(t, b, "events/#"), client.DialPaho(t, b, "$share/g/events/#")
	away, err := client.DialMQTT(nil, b.MQTT, "away", 5)
	must(t, err)
	must(t, away.Subscribe("events/#", 1))
	away.Reset()
	stream := client.ReadStream(t, b, "events", 10, "first")
	client.Produce(t, client.Kafka(t, b), &kgo.Record{Topic: "events", Value: []byte("old")})
	expect := func(body string) amqp.Delivery {
		t.Helper()
		for _, got := range []*paho.Publish{client.Arrival(t, device.Messages), client.Arrival(t, shared.Messages)} {
			if string(got.Payload) != body {
				t.Fatalf("a subscriber got %s, want %s", got.Payload, body)
			}
		}
		return client.Next(t, stream)
	}
	expect("old")
	growTopic(t, b, "events", 3)
	must(t, b.Settle())
	client.Produce(t, client.Kafka(t, b), &kgo.Record{Topic: "events", Partition: 2, Value: []byte("new")})
	if d := expect("new"); string(d.Body) != "new" || fmt.Sprint(d.Headers["x-partition"]) != "2" {
		t.Errorf("the stream's consumer got %s with %v", d.Body, d.Headers)
	}
	away, err = client.DialMQTT(nil, b.MQTT, "away", 5)
	must(t, err)
	defer away.Reset()
	for range 2 {
		must(t, away.Expect(wire.PUBLISH, new(wire.Publish).Decode))
	}
}
