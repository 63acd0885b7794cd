package main

import (
	"encoding/binary"
	"io"
	"math"
	"net"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func connections(t *trial) {
	t.spread(t.n, 32, func(_, _ int) {
		t.amqp()
		t.mqtt()
		t.ask(t.dial(t.broker.Kafka), kmsg.NewPtrApiVersionsRequest())
	})
}

func idleKafkaConnections(t *trial) {
	t.spread(t.n, 32, func(_, _ int) { t.ask(t.dial(t.broker.Kafka), kmsg.NewPtrApiVersionsRequest()) })
}

// ask sends a Kafka request, discards the answer and returns its size.
func (t *trial) ask(c net.Conn, req kmsg.Request) int {
	var size int32
	_, err := c.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1))
	t.must(err, binary.Read(c, binary.BigEndian, &size))
	_, err = io.CopyN(io.Discard, c, int64(size))
	t.must(err)
	return int(size)
}

// fetch asks for the first partitions of topic i from their start, with the Java client's default
// sizes, until so many bytes have come.
func (t *trial) fetch(i, partitions, bytes int) {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MaxBytes, req.SessionEpoch = 12, 50<<20, -1
	req.Topics = []kmsg.FetchRequestTopic{{Topic: name(i), Partitions: listOf(partitions, func(i int) kmsg.FetchRequestTopicPartition {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.PartitionMaxBytes = int32(i), 1<<20
		return p
	})}}
	for c := t.dial(t.broker.Kafka); bytes > 0; {
		size := t.ask(c, req)
		t.expect("the answer has records", size > 10_000, true)
		bytes -= size
	}
}

func laggingFetches(t *trial) {
	t.createTopics(1, 60)
	producer := t.kafka()
	for range 10 {
		t.produce(producer, 0, 60, t.large[:100_000])
	}
	t.begin()
	t.together(func(int) { t.fetch(0, 60, 150_000_000) })
}

func (t *trial) produceLarge(i int, codec kgo.CompressionCodec) {
	t.produce(t.kafka(kgo.ProducerBatchMaxBytes(17<<20), kgo.ProducerBatchCompression(codec)), i, 1, t.large)
}

func largeProduces(t *trial) {
	t.createTopics(t.n, 1)
	t.together(func(i int) { t.produceLarge(i, kgo.NoCompression()) })
	t.together(func(i int) { t.fetch(i, 1, len(t.large)) })
}

func compressed(t *trial) {
	chs := listOf(t.n, t.queue)
	t.together(func(i int) { t.produceLarge(i, kgo.ZstdCompression()) })
	t.together(func(i int) { chs[i].drain(i, 1, len(t.large)) })
}

func largeBodies(t *trial) {
	t.together(func(i int) { t.queue(i).publish(i, 2, amqp.Publishing{Body: t.large}) })
	t.together(func(i int) { t.queue(i).drain(i, 2, len(t.large)) })
}

func interleaved(t *trial) {
	first := t.queue(0)
	t.together(func(int) {
		c := t.amqp()
		chs := listOf(3, func(int) channel { return t.channel(c) })
		t.spread(len(chs), len(chs), func(_, i int) { chs[i].publish(0, 1, amqp.Publishing{Body: t.large}) })
	})
	t.expect("messages", first.declare(0), 3*t.n)
}

func transactions(t *trial) {
	const messages = 512
	t.together(func(i int) {
		ch := t.queue(i)
		t.must(ch.Tx())
		for range messages {
			t.must(ch.Publish("", name(i), false, false, amqp.Publishing{Body: t.large[:len(t.large)/messages]}))
		}
		t.must(ch.TxCommit())
		t.expect("messages", ch.declare(i), messages)
	})
}

func largePackets(t *trial) {
	t.together(func(i int) {
		c, sizes := t.mqtt()
		_, err := c.Subscribe(t.ctx, &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: name(i), QoS: 1}}})
		t.must(err)
		_, err = c.Publish(t.ctx, &paho.Publish{Topic: name(i), QoS: 1, Payload: t.large})
		t.must(err)
		t.expect("size of the payload", receive(t, sizes), len(t.large))
	})
}

// stalling is a connection that stops reading, or drops what is written, after so many bytes.
type stalling struct {
	net.Conn
	t             *trial
	reads, writes int
}

func (s *stalling) Read(p []byte) (int, error) {
	if s.reads <= 0 {
		<-s.t.ctx.Done()
	}
	n, err := s.Conn.Read(p)
	s.reads -= n
	return n, err
}

func (s *stalling) Write(p []byte) (int, error) {
	if s.writes -= len(p); s.writes < 0 {
		return len(p), nil
	}
	return s.Conn.Write(p)
}

func (t *trial) stallingChannel(reads, writes int) channel {
	return t.channel(t.amqpOver(&stalling{t.dial(t.broker.AMQP), t, reads, writes}))
}

// passLarge sends a large message through a queue of its own.
func (t *trial) passLarge() {
	ch := t.queue(t.n)
	ch.publish(t.n, 1, amqp.Publishing{Body: t.large})
	ch.drain(t.n, 1, len(t.large))
}

func silentPublishers(t *trial) {
	t.together(func(i int) {
		t.must(t.stallingChannel(math.MaxInt, 200_000).Publish("", name(i), false, false, amqp.Publishing{Body: t.large}))
	})
	t.passLarge()
}

func deafConsumers(t *trial) {
	declareOnChannels(t)
	t.queue(0).publish(0, 2, t.forAll("BCC", t.large))
	t.together(func(i int) { t.stallingChannel(10_000, math.MaxInt).consume(i) })
	t.passLarge()
}

func deadLetters(t *trial) {
	target := t.queue(t.n)
	deliveries := listOf(t.n, func(i int) <-chan amqp.Delivery {
		ch := t.channel(t.amqp())
		_, err := ch.QueueDeclare(name(i), true, false, false, false, amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": name(t.n)})
		t.must(err)
		return ch.consume(i)
	})
	target.publish(0, 1, t.forAll("BCC", t.large))
	held := listOf(t.n, func(i int) amqp.Delivery { return receive(t, deliveries[i]) })
	t.together(func(i int) { t.must(held[i].Reject(false)) })
	target.drain(t.n, t.n, len(t.large))
}
