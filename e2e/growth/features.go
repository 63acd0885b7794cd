package main

import (
	"io"
	"net/http"
	"time"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// queueWith is trial.queue for a queue with arguments.
func (t *trial) queueWith(i int, args amqp.Table) channel {
	ch := t.channel(t.amqp())
	_, err := ch.QueueDeclare(name(i), true, false, false, false, args)
	t.must(err)
	return ch
}

// count returns the number of messages in queue i, whatever its arguments are.
func (ch channel) count(i int) int {
	q, err := ch.QueueDeclarePassive(name(i), true, false, false, false, nil)
	ch.t.must(err)
	return q.Messages
}

// publishEach sends N different messages, and waits for the confirms.
func (ch channel) publishEach(exchange string, message func(i int) amqp.Publishing) {
	ch.t.must(ch.Confirm(false))
	for _, confirm := range listOf(ch.t.n, func(i int) *amqp.DeferredConfirmation {
		confirm, err := ch.PublishWithDeferredConfirm(exchange, name(0), false, false, message(i))
		ch.t.must(err)
		return confirm
	}) {
		ch.t.expect("confirmed", confirm.Wait(), true)
	}
}

// rest measures only what the broker does without being asked, once it has caught up with the past.
func (t *trial) rest() {
	time.Sleep(3 * time.Second)
	t.begin()
	time.Sleep(3 * time.Second)
}

func wills(t *trial) {
	t.spread(t.n, 32, func(_, i int) {
		will := &paho.WillMessage{Topic: "state/" + name(i), Payload: []byte("offline"), Retain: true}
		t.mqttAs(&paho.Connect{CleanStart: true, WillMessage: will})
	})
	t.begin()
	t.crash()
	c, sizes := t.mqtt()
	t.subscribe(c, "state/#")
	for range t.n {
		receive(t, sizes)
	}
}

func idleUntilRead(t *trial) {
	settings := map[string]*string{"ack.policy": new("until-read")}
	created, err := t.admin().CreateTopics(t.ctx, 1, 1, settings, listOf(t.n, name)...)
	t.must(err, created.Error())
	c, _ := t.mqtt()
	t.subscribe(c, "#")
	t.rest()
}

func idleReaders(t *trial) {
	admin := t.admin()
	t.onChannels(func(ch channel, i int) {
		_, err := ch.QueueDeclare(name(i), true, false, false, false, amqp.Table{"x-ack-policy": "until-read"})
		t.must(err)
		var offsets kadm.Offsets
		offsets.AddOffset(name(i), 0, 0, -1)
		t.must(admin.CommitAllOffsets(t.ctx, name(i/10), offsets))
		ch.publish(i, 1, small)
		t.must(receive(t, ch.consume(i)).Ack(false))
	})
	t.rest()
}

// idleFetches imitates librdkafka, which names all partitions in each fetch.
func idleFetches(t *trial) {
	t.createTopics(t.n, 1)
	t.produce(t.kafka(), 0, 1, small.Body)
	for range 10 {
		t.poll(t.kafka(kgo.ConsumeTopics(listOf(t.n, name)...), kgo.DisableFetchSessions(), kgo.FetchMaxWait(500*time.Millisecond)), 1)
	}
	t.rest()
}

func idlePatterns(t *trial) {
	t.createTopics(t.n, 1)
	for i := range 20 {
		t.produce(t.kafka(), i, 1, small.Body)
		t.poll(t.kafka(kgo.ConsumerGroup(name(i)), kgo.ServerSideBalancer(), kgo.MetadataMaxAge(time.Hour),
			kgo.ConsumeRegex(), kgo.ConsumeTopics(".*"+name(i)[1:])), 1)
	}
	t.rest()
}

// transact commits a transaction with one record for queue 0.
func (t *trial) transact(c *kgo.Client) {
	t.must(c.BeginTransaction())
	t.produce(c, 0, 1, small.Body)
	t.must(c.EndTransaction(t.ctx, kgo.TryCommit))
}

func getsAfterTransaction(t *trial) {
	ch := t.queue(0)
	t.transact(t.kafka(kgo.TransactionalID("t")))
	ch.publish(0, t.n, small)
	t.begin()
	for range 500 {
		ch.get(0)
	}
}

func kafkaTransactions(t *trial) {
	ch, c := t.queue(0), t.kafka(kgo.TransactionalID("t"))
	for range t.n {
		t.transact(c)
	}
	ch.drain(0, t.n, len(small.Body))
}

// shareMember returns a member of share group i, which reads topic 0 from its beginning.
func (t *trial) shareMember(i int) *kgo.Client {
	c := t.kafka()
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "share-" + name(i),
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: new("earliest")}},
	}}
	answer, err := req.RequestWith(t.ctx, c)
	t.must(err)
	t.expect("the error code", answer.Resources[0].ErrorCode, int16(0))
	return t.kafka(kgo.ShareGroup("share-"+name(i)), kgo.ConsumeTopics(name(0)))
}

func shareBacklog(t *trial) {
	t.createTopics(1, 1)
	t.must(t.kafka().ProduceSync(t.ctx, listOf(t.n, func(int) *kgo.Record {
		return &kgo.Record{Topic: name(0), Value: small.Body}
	})...).FirstErr())
	t.begin()
	t.poll(t.shareMember(0), t.n)
}

func shareGroups(t *trial) {
	t.createTopics(1, 1)
	t.produce(t.kafka(), 0, 1, small.Body)
	t.together(func(i int) { t.poll(t.shareMember(i), 1) })
	t.begin()
	for range 20 {
		answer, err := http.Get("http://guest:guest@" + t.broker.HTTP + "/api/polylog/topics")
		t.must(err)
		_, err = io.Copy(io.Discard, answer.Body)
		t.must(err, answer.Body.Close())
		t.expect("the status", answer.StatusCode, http.StatusOK)
	}
}

func routed(t *trial) {
	t.onChannels(func(ch channel, i int) {
		ch.declare(1 + i)
		t.must(ch.QueueBind(name(1+i), "", "amq.fanout", false, nil))
	})
	_, err := t.admin().CreateTopic(t.ctx, 1, 1, map[string]*string{"route.exchange": new("amq.fanout")}, name(0))
	t.must(err)
	c := t.kafka()
	t.begin()
	for range 200 {
		t.produce(c, 0, 1, small.Body)
	}
	t.expect("messages", t.queue(t.n).count(t.n), 200)
}

func priorities(t *trial) {
	args := amqp.Table{"x-max-priority": 9}
	t.queueWith(0, args).publishEach("", func(i int) amqp.Publishing {
		return amqp.Publishing{Body: small.Body, Priority: uint8(i % 10)}
	})
	t.crash()
	t.queueWith(0, args).drain(0, t.n, len(small.Body))
}

func delayed(t *trial) {
	ch := t.queue(0)
	t.must(ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, amqp.Table{"x-delayed-type": "direct"}))
	t.must(ch.QueueBind(name(0), name(0), "later", false, nil))
	ch.publishEach("later", func(i int) amqp.Publishing {
		return amqp.Publishing{Body: small.Body, Headers: amqp.Table{"x-delay": 1 + i%1000}}
	})
	t.crash()
	t.queue(0).drain(0, t.n, len(small.Body))
}

func deduplicated(t *trial) {
	publish := func() {
		ch := t.queueWith(0, amqp.Table{"x-message-deduplication": true})
		ch.publishEach("", func(i int) amqp.Publishing { return amqp.Publishing{Body: small.Body, MessageId: name(i)} })
		t.expect("messages", ch.count(0), t.n)
	}
	publish()
	t.crash()
	publish()
}
