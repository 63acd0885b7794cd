package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	mqtt "github.com/eclipse/paho.mqtt.golang"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

// request prepares a client of one node, and returns the function that makes one request.
type request func(ctx context.Context, t *trial, node int) (func() error, error)

// run is a load of consecutive requests, on the nodes in turn. The delivery latency is that of a
// whole request.
func (prepare request) run(ctx context.Context, t *trial) error {
	clients := make([]func() error, max(len(t.amqp), len(t.kafka), len(t.mqtt)))
	for node := range clients {
		var err error
		if clients[node], err = prepare(ctx, t, node); err != nil {
			return err
		}
	}
	for i := 0; t.sending.Err() == nil; i++ {
		began := bodyOf(time.Now())
		if err := clients[i%len(clients)](); err != nil {
			return err
		}
		t.delivered(began)
	}
	t.stopped.Store(true)
	<-ctx.Done()
	return nil
}

// usualQueue returns the type of queue that is usual for the number of nodes.
func (t *trial) usualQueue() string {
	if len(t.amqp) > 1 {
		return "quorum"
	}
	return "classic"
}

// onChannel is a request on a channel that stays open.
func onChannel(do func(*trial, *amqp.Channel) error) request {
	return func(ctx context.Context, t *trial, node int) (func() error, error) {
		ch, err := t.channel(ctx, node)
		return func() error { return do(t, ch) }, err
	}
}

// polling is a worker that gets one job after the other, and acknowledges or requeues it.
func polling(requeues bool) request {
	const refill = 2000
	return func(ctx context.Context, t *trial, node int) (func() error, error) {
		ch, err := t.channel(ctx, node)
		if err != nil {
			return nil, err
		}
		return func() error {
			switch d, ok, err := ch.Get(t.name, false); {
			case err != nil:
				return err
			case !ok:
				return t.fillQueue(ch, t.usualQueue(), refill)
			case requeues && !d.Redelivered:
				return d.Nack(false, true)
			default:
				return d.Ack(false)
			}
		}, t.declareQueue(ch, t.usualQueue())
	}
}

// connectAndPublish is a web request that declares what it needs, and publishes without a confirm.
func connectAndPublish(_ context.Context, t *trial, node int) (func() error, error) {
	return func() error {
		conn, err := amqp.Dial(urls(t.amqp[node : node+1]))
		if err != nil {
			return err
		}
		ch, err := conn.Channel()
		if err == nil {
			_, err = ch.QueueDeclare(t.name, true, false, false, false, amqp.Table{"x-queue-type": t.usualQueue()})
			err = errors.Join(err,
				ch.ExchangeDeclare(t.name, "direct", true, false, false, false, nil),
				ch.QueueBind(t.name, "", t.name, false, nil),
				ch.Publish(t.name, "", false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: bodyOf(time.Now())}))
		}
		return errors.Join(err, conn.Close())
	}, nil
}

// replyQueue makes a queue for one reply, and sends the reply itself.
func replyQueue(_ *trial, ch *amqp.Channel) error {
	q, err := ch.QueueDeclare("", false, true, true, false, nil)
	if err != nil {
		return err
	}
	replies, err := ch.Consume(q.Name, q.Name, true, false, false, false, nil)
	if err == nil {
		err = ch.Publish("", q.Name, false, false, amqp.Publishing{Body: bodyOf(time.Now())})
	}
	if err != nil {
		return err
	}
	<-replies
	return ch.Cancel(q.Name, false)
}

// transact publishes each message in a transaction of its own.
func transact(ctx context.Context, t *trial, node int) (func() error, error) {
	ch, err := t.channel(ctx, node)
	if err != nil {
		return nil, err
	}
	_, err = ch.QueueDeclare(t.name, true, false, false, false, amqp.Table{"x-queue-type": t.usualQueue()})
	return func() error {
		_, err := t.post(ch, time.Now())
		return errors.Join(err, ch.TxCommit())
	}, errors.Join(err, ch.Tx())
}

// rebind is a client that follows a subject for a moment, as a gateway for browsers does.
func rebind(ctx context.Context, t *trial, node int) (func() error, error) {
	ch, err := t.channel(ctx, node)
	if err != nil {
		return nil, err
	}
	q, err := ch.QueueDeclare("", false, false, true, false, nil)
	return func() error {
		return errors.Join(ch.QueueBind(q.Name, "a.*", "amq.topic", false, nil), ch.QueueUnbind(q.Name, "a.*", "amq.topic", nil))
	}, err
}

func (t *trial) connectDevice(ctx context.Context, node int) (mqtt.Client, error) {
	c := mqtt.NewClient(mqtt.NewClientOptions().AddBroker("tcp://" + t.mqtt[node]).SetClientID(fmt.Sprint(t.name, "-", node)))
	return c, awaitToken(ctx, c.Connect())
}

// wakeDevice connects with a clean session for each message, which has QoS 0.
func wakeDevice(ctx context.Context, t *trial, node int) (func() error, error) {
	return func() error {
		c, err := t.connectDevice(ctx, node)
		if err != nil {
			return err
		}
		defer c.Disconnect(1000)
		return awaitToken(ctx, c.Publish(t.name+"/reading", 0, false, bodyOf(time.Now())))
	}, nil
}

// readRetained subscribes to a topic only to get its retained message.
func readRetained(ctx context.Context, t *trial, node int) (func() error, error) {
	c, err := t.connectDevice(ctx, node)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { c.Disconnect(0) })
	topic, got := t.name+"/state", make(chan struct{}, 1)
	return func() error {
		if err := awaitToken(ctx, c.Subscribe(topic, 1, func(mqtt.Client, mqtt.Message) { got <- struct{}{} })); err != nil {
			return err
		}
		select {
		case <-got:
		case <-ctx.Done():
		}
		return awaitToken(ctx, c.Unsubscribe(topic))
	}, awaitToken(ctx, c.Publish(topic, 1, true, bodyOf(time.Now())))
}

// produceOnce is a short-lived Kafka producer, such as a serverless function.
func produceOnce(ctx context.Context, t *trial, node int) (_ func() error, err error) {
	if node == 0 {
		err = createTopic(ctx, t.kafka, t.name, everydayPartitions)
	}
	return func() error {
		c, err := kgo.NewClient(kgo.SeedBrokers(t.kafka[node]), kgo.ProducerLinger(0))
		if err != nil {
			return err
		}
		defer c.Close()
		return c.ProduceSync(ctx, &kgo.Record{Topic: t.name, Value: bodyOf(time.Now())}).FirstErr()
	}, err
}
