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
	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
)

func growTopic(t *testing.T, b *harness.Broker, name string, partitions int) {
	t.Helper()
	res, err := kadm.NewClient(kafkaClient(t, b)).UpdatePartitions(t.Context(), partitions, name)
	must(t, errors.Join(err, res.Error()))
}

func TestAQueueGrowsUnderItsBindingsAndConsumers(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	conn := dialAMQP(t, b)
	ch := openChannel(t, conn)
	declare(t, ch, "orders", amqp.Table{"x-partitions": 2, "x-message-deduplication": true})
	must(t, ch.QueueBind("orders", "#", "amq.topic", false, nil))
	deliveries, err := openChannel(t, dialAMQP(t, b)).Consume("orders", "", false, false, false, false, nil)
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
		for d := next(t, deliveries); string(d.Body) != fmt.Sprint(sent); d = next(t, deliveries) {
			if string(d.Body) != "0" {
				t.Fatalf("got %s, want %d", d.Body, sent)
			}
		}
	}
	roundTrip()
	growTopic(t, b, "orders", 6)
	await(t, "messages in all six partitions", func() error {
		roundTrip()
		_, ends := bounds(t, b, "orders")
		for p := range int32(6) {
			if ends[p] == 0 {
				return fmt.Errorf("they end at %v", ends)
			}
		}
		return nil
	})
	declare(t, ch, "orders", amqp.Table{"x-partitions": 2, "x-message-deduplication": true})
}

func TestReadersOfATopicReadItsNewPartitions(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	createTopic(t, b, "events", 1)
	device, shared := dialPaho(t, b, "events/#"), dialPaho(t, b, "$share/g/events/#")
	away, err := dialMQTT(nil, b.MQTT, "away", 5)
	must(t, err)
	must(t, away.subscribe("events/#", 1))
	away.reset()
	stream := readStream(t, b, "events", 10, "first")
	produce(t, kafkaClient(t, b), &kgo.Record{Topic: "events", Value: []byte("old")})
	expect := func(body string) amqp.Delivery {
		t.Helper()
		for _, got := range []*paho.Publish{arrival(t, device.messages), arrival(t, shared.messages)} {
			if string(got.Payload) != body {
				t.Fatalf("a subscriber got %s, want %s", got.Payload, body)
			}
		}
		return next(t, stream)
	}
	expect("old")
	growTopic(t, b, "events", 3)
	must(t, b.Settle())
	produce(t, kafkaClient(t, b), &kgo.Record{Topic: "events", Partition: 2, Value: []byte("new")})
	if d := expect("new"); string(d.Body) != "new" || fmt.Sprint(d.Headers["x-partition"]) != "2" {
		t.Errorf("the stream's consumer got %s with %v", d.Body, d.Headers)
	}
	away, err = dialMQTT(nil, b.MQTT, "away", 5)
	must(t, err)
	defer away.reset()
	for range 2 {
		must(t, away.expect(wire.PUBLISH, new(wire.Publish).Decode))
	}
}
