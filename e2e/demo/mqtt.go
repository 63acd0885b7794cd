package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	paho "github.com/eclipse/paho.mqtt.golang"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

// readings is how many messages the device publishes.
const readings = 100

func reading(i int) string { return fmt.Sprint("reading ", i) }

// device is an MQTT client. The first level of its topics names a topic of the log.
type device struct {
	paho.Client
	topic string
}

func awaitToken(t paho.Token) error {
	if !t.WaitTimeout(settleLimit) {
		return errors.New("the broker did not answer the MQTT client")
	}
	return t.Error()
}

// playDevice shows MQTT messages going to Kafka and AMQP, and commands coming back from both.
func (s *scene) playDevice(ctx context.Context) error {
	if s.mqtt == "" {
		return nil
	}
	options := paho.NewClientOptions().AddBroker("tcp://" + s.mqtt).SetUsername("guest").SetPassword("guest")
	d := device{paho.NewClient(options), fmt.Sprintf("sensors-%d", time.Now().UnixNano())}
	if err := awaitToken(d.Connect()); err != nil {
		return fmt.Errorf("connecting with MQTT: %w", err)
	}
	defer d.Disconnect(1000)
	for _, step := range []func(context.Context, device) error{s.publishReadings, s.readReadings, s.sendCommands} {
		if err := step(ctx, d); err != nil {
			return err
		}
	}
	_, err := s.kadm.DeleteTopic(ctx, d.topic)
	return err
}

func (s *scene) publishReadings(_ context.Context, d device) error {
	s.headline(fmt.Sprintf("MQTT: a device publishes %d readings with QoS 1", readings))
	s.fact("topic", d.topic+"/room1/temp")
	q, err := s.ch.QueueDeclare("", false, true, true, false, nil)
	if err == nil {
		err = s.ch.QueueBind(q.Name, d.topic+".*.temp", "amq.topic", false, nil)
	}
	for i := 0; i < readings && err == nil; i++ {
		err = awaitToken(d.Publish(d.topic+"/room1/temp", 1, false, reading(i)))
	}
	if err != nil {
		return err
	}
	var inOrder int64
	for i := range readings {
		m, _, err := s.ch.Get(q.Name, true)
		if err != nil {
			return err
		}
		if string(m.Body) == reading(i) && m.RoutingKey == d.topic+".room1.temp" {
			inOrder++
		}
	}
	s.number("AMQP: taken in order from a queue bound to amq.topic", inOrder, readings)
	return nil
}

func (s *scene) readReadings(ctx context.Context, d device) error {
	records, err := s.readAll(ctx, d.topic)
	if err != nil {
		return err
	}
	var inOrder int64
	for i, r := range records {
		if string(r.Value) == reading(i) && string(r.Key) == d.topic+"/room1/temp" {
			inOrder++
		}
	}
	s.number("Kafka: read in order, with the MQTT topic as their key", inOrder, readings)
	return nil
}

func (s *scene) sendCommands(ctx context.Context, d device) error {
	s.headline("MQTT: the device subscribes, and gets a command from Kafka and one from AMQP")
	commands := make(chan string, 2)
	err := awaitToken(d.Subscribe(d.topic+"/room1/set", 1, func(_ paho.Client, m paho.Message) {
		commands <- string(m.Payload())
	}))
	if err == nil {
		record := &kgo.Record{Topic: d.topic, Key: []byte("room1/set"), Value: []byte("heating on")}
		err = s.kcl.ProduceSync(ctx, record).FirstErr()
	}
	if err == nil {
		message := amqp.Publishing{Body: []byte("window shut")}
		err = s.ch.PublishWithContext(ctx, "amq.topic", d.topic+".room1.set", false, false, message)
	}
	if err != nil {
		return err
	}
	next := func() (command string) {
		select {
		case command = <-commands:
		case <-time.After(settleLimit):
		}
		return command
	}
	got := []string{next(), next()} // from two topics of the log, so in any order
	s.check("the Kafka record with the key room1/set arrives", slices.Contains(got, "heating on"))
	s.check("the AMQP message to amq.topic arrives", slices.Contains(got, "window shut"))
	return nil
}
