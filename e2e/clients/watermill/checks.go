package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill-amqp/v3/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
)

var checks = []struct {
	name string
	run  func(ctx context.Context, topic string) error
}{
	{"a message that was nacked comes again with its metadata, and the next one follows", nacked},
	{"a message outlives the subscriber that held it", abandoned},
	{"each subscriber of a topic gets the messages of a transaction", fanOut},
}

var (
	uri      = "amqp://guest:guest@" + os.Getenv("AMQP_ADDRESS") + "/"
	metadata = message.Metadata{"tenant": "7", "trace": "abc"}
)

func publish(config amqp.Config, topic string, ids ...string) error {
	publisher, err := amqp.NewPublisher(config, watermill.NopLogger{})
	if err != nil {
		return err
	}
	var messages []*message.Message
	for _, id := range ids {
		m := message.NewMessage(id, []byte(id))
		m.Metadata = maps.Clone(metadata)
		messages = append(messages, m)
	}
	return errors.Join(publisher.Publish(topic, messages...), publisher.Close())
}

type subscription struct {
	*amqp.Subscriber
	messages <-chan *message.Message
	late     <-chan struct{}
}

func subscribe(ctx context.Context, config amqp.Config, topic string) (s subscription, err error) {
	s.late = ctx.Done()
	if s.Subscriber, err = amqp.NewSubscriber(config, watermill.NopLogger{}); err == nil {
		s.messages, err = s.Subscribe(ctx, topic)
	}
	return s, err
}

// expect checks the next messages, and passes each to settle.
func (s subscription) expect(settle func(*message.Message) bool, ids ...string) error {
	for _, id := range ids {
		var m *message.Message
		select {
		case m = <-s.messages:
		case <-s.late:
		}
		if m == nil {
			return fmt.Errorf("message %s did not come", id)
		}
		delete(m.Metadata, "_watermill_amqp_redelivered")
		settle(m)
		if m.UUID != id || string(m.Payload) != id || !maps.Equal(m.Metadata, metadata) {
			return fmt.Errorf("got %s with %q and %v, want %s with %v", m.UUID, m.Payload, m.Metadata, id, metadata)
		}
	}
	return nil
}

var ack, nack = (*message.Message).Ack, (*message.Message).Nack

func nacked(ctx context.Context, topic string) error {
	config := amqp.NewDurableQueueConfig(uri)
	config.Publish.ConfirmDelivery = true
	s, err := subscribe(ctx, config, topic)
	if err != nil {
		return err
	}
	return errors.Join(publish(config, topic, "a", "b"), s.expect(nack, "a", "a"), s.expect(ack, "a", "b"), s.Close())
}

func abandoned(ctx context.Context, topic string) error {
	config := amqp.NewDurableQueueConfig(uri)
	first, err := subscribe(ctx, config, topic)
	if err != nil {
		return err
	}
	hold := func(*message.Message) bool { return false }
	if err := errors.Join(publish(config, topic, "a"), first.expect(hold, "a"), first.Close()); err != nil {
		return err
	}
	second, err := subscribe(ctx, config, topic)
	if err != nil {
		return err
	}
	return errors.Join(second.expect(ack, "a"), second.Close())
}

func fanOut(ctx context.Context, topic string) error {
	var subscriptions []subscription
	for _, service := range []string{"billing", "audit"} {
		s, err := subscribe(ctx, amqp.NewDurablePubSubConfig(uri, amqp.GenerateQueueNameTopicNameWithSuffix(service)), topic)
		if err != nil {
			return err
		}
		subscriptions = append(subscriptions, s)
	}
	config := amqp.NewDurablePubSubConfig(uri, nil)
	config.Publish.Transactional = true
	err := publish(config, topic, "a", "b", "c")
	for _, s := range subscriptions {
		err = errors.Join(err, s.expect(ack, "a", "b", "c"), s.Close())
	}
	return err
}
