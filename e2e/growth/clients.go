package main

import (
	"context"
	"net"
	"time"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func (t *trial) dial(address string) net.Conn {
	c, err := net.Dial("tcp", address)
	t.must(err)
	context.AfterFunc(t.ctx, func() { c.Close() })
	return c
}

func (t *trial) amqp() *amqp.Connection { return t.amqpOver(t.dial(t.broker.AMQP)) }

func (t *trial) amqpOver(socket net.Conn) *amqp.Connection {
	guest := &amqp.PlainAuth{Username: "guest", Password: "guest"}
	c, err := amqp.Open(socket, amqp.Config{SASL: []amqp.Authentication{guest}, Vhost: "/", Locale: "en_US"})
	t.must(err)
	return c
}

// channel is an AMQP channel whose errors end the trial.
type channel struct {
	*amqp.Channel
	t *trial
}

func (t *trial) channel(c *amqp.Connection) channel {
	ch, err := c.Channel()
	t.must(err)
	return channel{ch, t}
}

// onChannels spreads N calls over 64 channels of one connection.
func (t *trial) onChannels(do func(ch channel, i int)) {
	c := t.amqp()
	chs := listOf(64, func(int) channel { return t.channel(c) })
	t.spread(t.n, len(chs), func(w, i int) { do(chs[w], i) })
}

// queue declares queue i, and returns a channel on a connection of its own.
func (t *trial) queue(i int) channel {
	ch := t.channel(t.amqp())
	ch.declare(i)
	return ch
}

// declare returns the number of messages in queue i.
func (ch channel) declare(i int) int {
	q, err := ch.QueueDeclare(name(i), true, false, false, false, nil)
	ch.t.must(err)
	return q.Messages
}

var small = amqp.Publishing{Body: make([]byte, 200)}

// publish sends a message n times to queue i, and waits for the confirms.
func (ch channel) publish(i, n int, m amqp.Publishing) {
	const window = 5000
	ch.t.must(ch.Confirm(false))
	for ; n > 0; n -= window {
		for _, confirm := range listOf(min(n, window), func(int) *amqp.DeferredConfirmation {
			confirm, err := ch.PublishWithDeferredConfirm("", name(i), false, false, m)
			ch.t.must(err)
			return confirm
		}) {
			ch.t.expect("confirmed", confirm.Wait(), true)
		}
	}
}

func (ch channel) consume(i int) <-chan amqp.Delivery {
	deliveries, err := ch.Consume(name(i), "", false, false, false, false, nil)
	ch.t.must(err)
	return deliveries
}

func (ch channel) get(i int) {
	_, ok, err := ch.Get(name(i), false)
	ch.t.must(err)
	ch.t.expect("got a message", ok, true)
}

// drain consumes the n messages of queue i, whose bodies have this size.
func (ch channel) drain(i, n, size int) {
	ch.t.must(ch.Qos(5000, 0, false))
	for deliveries := ch.consume(i); n > 0; {
		d := receive(ch.t, deliveries)
		ch.t.expect("size of the body", len(d.Body), size)
		if n--; n%500 == 0 {
			ch.t.must(d.Ack(true))
		}
	}
	ch.t.expect("messages left", ch.count(i), 0)
}

func (t *trial) kafka(options ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(t.broker.Kafka), kgo.WithContext(t.ctx), kgo.RequestTimeoutOverhead(time.Minute),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
	}, options...)...)
	t.must(err)
	context.AfterFunc(t.ctx, c.Close)
	return c
}

func (t *trial) admin() *kadm.Client {
	admin := kadm.NewClient(t.kafka())
	admin.SetTimeoutMillis(int32(trialTimeout.Milliseconds()))
	return admin
}

func (t *trial) createTopics(n, partitions int) {
	created, err := t.admin().CreateTopics(t.ctx, int32(partitions), 1, nil, listOf(n, name)...)
	t.must(err, created.Error())
}

// produce sends a value to each of the first partitions of topic i.
func (t *trial) produce(c *kgo.Client, i, partitions int, value []byte) {
	t.must(c.ProduceSync(t.ctx, listOf(partitions, func(p int) *kgo.Record {
		return &kgo.Record{Topic: name(i), Partition: int32(p), Value: value}
	})...).FirstErr())
}

func (t *trial) poll(c *kgo.Client, records int) {
	for records > 0 {
		fetches := c.PollFetches(t.ctx)
		t.must(fetches.Err())
		records -= fetches.NumRecords()
	}
}

// mqtt returns a client, and the sizes of the payloads that it receives.
func (t *trial) mqtt() (*paho.Client, <-chan int) { return t.mqttAs(&paho.Connect{CleanStart: true}) }

func (t *trial) mqttAs(connect *paho.Connect) (*paho.Client, <-chan int) {
	sizes := make(chan int, 1)
	c := paho.NewClient(paho.ClientConfig{Conn: packets.NewThreadSafeConn(t.dial(t.broker.MQTT)), PacketTimeout: trialTimeout})
	c.AddOnPublishReceived(func(r paho.PublishReceived) (bool, error) {
		sizes <- len(r.Packet.Payload)
		return true, nil
	})
	_, err := c.Connect(t.ctx, connect)
	t.must(err)
	return c, sizes
}
