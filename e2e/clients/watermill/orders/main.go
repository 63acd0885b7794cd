// Command orders is a Watermill application for python/switching.py, which describes the commands.
// Only newPublisher and newSubscriber depend on the transport.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill-amqp/v3/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill-kafka/v3/pkg/kafka"
	"github.com/ThreeDotsLabs/watermill/message"
)

var (
	logger  = watermill.NewStdLogger(false, false)
	amqpURL = "amqp://guest:guest@" + os.Getenv("AMQP_ADDRESS")
	brokers = []string{os.Getenv("KAFKA_ADDRESS")}
)

func newPublisher(transport string) (message.Publisher, error) {
	if transport == "kafka" {
		return kafka.NewPublisher(kafka.PublisherConfig{Brokers: brokers, Marshaler: kafka.DefaultMarshaler{}}, logger)
	}
	return amqp.NewPublisher(amqp.NewDurablePubSubConfig(amqpURL, nil), logger)
}

func newSubscriber(topic, transport, service string) (message.Subscriber, error) {
	if transport == "kafka" {
		config := kafka.SubscriberConfig{Brokers: brokers, Unmarshaler: kafka.DefaultMarshaler{}, ConsumerGroup: topic + "." + service}
		return kafka.NewSubscriber(config, logger)
	}
	return amqp.NewSubscriber(amqp.NewDurablePubSubConfig(amqpURL, amqp.GenerateQueueNameTopicNameWithSuffix(service)), logger)
}

func handle(service string, messages <-chan *message.Message) {
	for m := range messages {
		headers := map[string]string{"tenant": m.Metadata.Get("tenant"), "uuid": m.UUID}
		line := must(json.Marshal(map[string]any{"service": service, "order": json.RawMessage(m.Payload), "headers": headers}))
		m.Ack()
		fmt.Printf("@handled %s\n", line)
	}
}

func newMessage(payload []byte) *message.Message {
	var order struct{ Number int }
	check(json.Unmarshal(payload, &order))
	m := message.NewMessage(fmt.Sprint("order-", order.Number), payload)
	m.Metadata.Set("tenant", "nörd")
	return m
}

func main() {
	var shop message.Publisher
	var topic string
	services := map[string]message.Subscriber{}
	for in := bufio.NewScanner(os.Stdin); in.Scan(); fmt.Println("@done") {
		switch words := strings.Fields(in.Text()); words[0] {
		case "produce":
			if shop != nil {
				check(shop.Close())
			}
			topic, shop = words[1], must(newPublisher(words[2]))
		case "consume":
			service := words[3]
			services[service] = must(newSubscriber(words[1], words[2], service))
			go handle(service, must(services[service].Subscribe(context.Background(), words[1])))
		case "stop":
			check(services[words[1]].Close())
		case "send":
			check(shop.Publish(topic, newMessage([]byte(strings.Join(words[2:], " ")))))
		}
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
