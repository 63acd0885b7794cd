package early

import (
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// An endpoint connects a client. Each call of its result sends one message and waits for the
// confirm, or receives one message.
type endpoint func(node) func() error

// These are the values of sync.deliver_early with which a delivery precedes the fsync.
var (
	byDefault = []string{"transient", "all"}
	optIn     = []string{"all"}
	never     []string
)

var (
	quorum        = amqp.Table{"x-queue-type": "quorum"}
	deduplicating = amqp.Table{"x-message-deduplication": true}
)

var paths = []struct {
	name     string
	args     amqp.Table
	commands []string
	from, to endpoint
	early    []string
}{
	{"transient", nil, nil, transient, worker, byDefault},
	{"transient by AMQP 1.0", nil, nil, sender10(false), worker, byDefault},
	{"transient by STOMP", nil, nil, stompSender(false), worker, byDefault},
	{"persistent", nil, nil, persistent, worker, optIn},
	{"persistent by AMQP 1.0", nil, nil, sender10(true), worker, optIn},
	{"persistent by STOMP", nil, nil, stompSender(true), worker, optIn},
	{"QoS 1", nil, nil, device(1, "devices/"), subscriber(1, "devices/"), optIn},
	{"retaining queue", amqp.Table{"x-ack-policy": "retain"}, nil, transient, worker, optIn},
	{"until-read queue", amqp.Table{"x-ack-policy": "until-read"}, nil, transient, worker, optIn},
	{"capture topic", nil, []string{"topic create Q-copy capture.exchanges=.* capture.keys=^Q$"}, transient, worker, optIn},
	{"bound topic", nil, bindTopic, transient, worker, optIn},
	{"paired topic", nil, []string{"exchange pair events -topic-per exchange"}, throughExchange, worker, optIn},

	{"quorum queue", quorum, nil, transient, worker, never},
	{"quorum queue by QoS 1", quorum, nil, device(1, ""), worker, never},
	{"stream", amqp.Table{"x-queue-type": "stream"}, nil, transient, worker, never},
	{"length limit", amqp.Table{"x-max-length": 9}, nil, transient, worker, never},
	{"deduplication", deduplicating, nil, transient, worker, never},
	{"transaction", nil, nil, transaction, worker, never},
	{"STOMP transaction", nil, nil, stompTransaction, worker, never},
	{"QoS 2 to a queue", nil, nil, device(2, ""), worker, never},
	{"QoS 2 to QoS 1", nil, nil, device(2, "devices/"), subscriber(1, "devices/"), never},
	{"QoS 2 subscriber", nil, nil, toQueueOnly, subscriber(2, ""), never},
	{"Kafka producer", nil, nil, producer, worker, never},
	{"Kafka consumer", nil, nil, transient, kafkaConsumer, never},
	{"Kafka share group", nil, nil, transient, shareWorker, never},
	{"shovel", nil, nil, transient, shovel("queue:Q"), byDefault},
	{"shovel from an exchange", nil, nil, transient, shovel("exchange:amq.topic/Q"), byDefault},
	{"MQTT bridge", nil, nil, device(1, "devices/"), bridge("devices/"), optIn},
	{"MQTT bridge from a queue", nil, nil, toQueueOnly, bridge(""), optIn},
}

var bindTopic = []string{"topic create Q-copy", "topic bind Q-copy amq.topic Q"}

func TestOnlyPermittedDeliveriesPrecedeTheFsync(t *testing.T) {
	t.Parallel()
	for _, setting := range []string{"transient", "all", "none"} {
		t.Run(setting, func(t *testing.T) {
			t.Parallel()
			sim.Only(t, seed.Of(t))
			target := startBroker(t, setting)
			b := startBroker(t, setting, "POLYLOG_REMOTES=["+target.AMQP+","+target.MQTT+"]")
			for i, p := range paths {
				t.Run(p.name, func(t *testing.T) {
					n := node{t, b, fmt.Sprint("q", i), target}
					n.declare(p.args)
					send := p.from(n)
					for _, line := range p.commands {
						n.must(n.command(line))
					}
					if got, want := n.deliversEarly(send, p.to(n)), slices.Contains(p.early, setting); got != want {
						t.Errorf("delivered before the fsync: %v, want %v", got, want)
					}
				})
			}
		})
	}
}

// deliversEarly also checks that the confirm waits for the fsync, and that the message arrives.
func (n node) deliversEarly(send, receive func() error) bool {
	// A queue's first delivery always waits, because it stores the cursor.
	received := background(receive)
	time.Sleep(settleTime)
	n.must(errors.Join(send(), client.Arrival(n.T, received)))

	received = background(receive)
	n.holdSyncs()
	confirmed := background(send)
	time.Sleep(settleTime)
	isEarly := len(received) > 0
	if len(confirmed) > 0 {
		n.Error("the publisher got a response before the fsync")
	}
	n.releaseSyncs()
	n.must(errors.Join(client.Arrival(n.T, confirmed), client.Arrival(n.T, received)))
	return isEarly
}

var transient, persistent = publisher(amqp.Transient), publisher(amqp.Persistent)

func publisher(mode uint8) endpoint {
	return func(n node) func() error {
		ch := n.confirmingChannel()
		return func() error { return n.publish(ch, amqp.Publishing{DeliveryMode: mode, MessageId: rand.Text()}) }
	}
}

// toQueueOnly avoids amq.topic, which would also store a copy for MQTT subscribers.
var toQueueOnly = stompSender(false)

// throughExchange also routes each message through the exchange "events".
func throughExchange(n node) func() error {
	ch := n.channel()
	n.must(ch.ExchangeDeclare("events", "fanout", true, false, false, false, nil))
	n.must(ch.ExchangeBind("events", n.queue, "amq.topic", false, nil))
	return transient(n)
}

func transaction(n node) func() error {
	ch := n.channel()
	n.must(ch.Tx())
	return func() error { return errors.Join(n.publish(ch, amqp.Publishing{}), ch.TxCommit()) }
}

func sender10(durable bool) endpoint {
	return func(n node) func() error {
		_, session, err := client.DialAMQP10(n.T, "amqp://guest:guest@"+n.broker.AMQP, nil)
		n.must(err)
		link, err := session.NewSender(n.Context(), "/queues/"+n.queue, nil)
		n.must(err)
		m := &amqp10.Message{Header: &amqp10.MessageHeader{Durable: durable}, Data: [][]byte{{1}}}
		return func() error { return link.Send(n.Context(), m, nil) }
	}
}

func stompSender(persistent bool) endpoint {
	return func(n node) func() error {
		c := client.DialSTOMP(n, n.broker.STOMP)
		return func() error {
			return c.Call("SEND", "", "destination:/amq/queue/"+n.queue, fmt.Sprint("persistent:", persistent))
		}
	}
}

func stompTransaction(n node) func() error {
	const id = "transaction:t"
	c := client.DialSTOMP(n, n.broker.STOMP)
	return func() error {
		return errors.Join(c.Write("BEGIN", "", id), c.Write("SEND", "", "destination:/amq/queue/"+n.queue, id), c.Call("COMMIT", "", id))
	}
}

// device publishes by MQTT. Without a prefix, its messages go to the queue.
func device(qos byte, prefix string) endpoint {
	return func(n node) func() error {
		c := client.ConnectPaho(n.T, n.broker, &paho.Connect{CleanStart: true})
		return func() error {
			_, err := c.Publish(n.Context(), &paho.Publish{Topic: prefix + n.queue + "/1", QoS: qos})
			return err
		}
	}
}

func producer(n node) func() error {
	c := client.Kafka(n, n.broker)
	return func() error { return c.ProduceSync(n.Context(), client.Record(n.queue, 0, "")).FirstErr() }
}

func worker(n node) func() error {
	deliveries := n.consume(n.channel(), n.queue)
	return func() error { return (<-deliveries).Ack(false) }
}

func subscriber(qos byte, prefix string) endpoint {
	lasting := &paho.ConnectProperties{SessionExpiryInterval: new(uint32(3600))}
	return func(n node) func() error {
		c := client.ConnectPaho(n.T, n.broker, &paho.Connect{ClientID: n.queue, Properties: lasting})
		filter := paho.SubscribeOptions{Topic: prefix + n.queue + "/#", QoS: qos}
		_, err := c.Subscribe(n.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{filter}})
		n.must(err)
		return func() error {
			if m := <-c.Messages; m.QoS != qos {
				return fmt.Errorf("the delivery has QoS %d, want %d", m.QoS, qos)
			}
			return nil
		}
	}
}

func kafkaConsumer(n node) func() error { return n.poll() }

// shareWorker competes for the queue's messages, because its group has the queue's name.
func shareWorker(n node) func() error { return n.poll(kgo.ShareGroup(n.queue)) }

func (n node) poll(opts ...kgo.Opt) func() error {
	c := client.Kafka(n, n.broker, append(opts, kgo.ConsumeTopics(n.queue))...)
	return func() error {
		for {
			if fetches := c.PollFetches(n.Context()); fetches.NumRecords() > 0 || fetches.Err() != nil {
				return fetches.Err()
			}
		}
	}
}

func (n node) remote() node { return node{T: n.T, broker: n.target, queue: n.queue} }

func shovel(source string) endpoint {
	return func(n node) func() error {
		remote := n.remote()
		remote.declare(nil)
		n.must(n.command("link add Q -from " + source + " -to queue:Q -to-uri amqp://guest:guest@" + remote.broker.AMQP))
		return worker(remote)
	}
}

func bridge(prefix string) endpoint {
	return func(n node) func() error {
		remote := n.remote()
		n.must(n.command(fmt.Sprintf("link add Q -from mqtt:%[1]sQ/# -to mqtt://%[2]s/%[1]sQ/#", prefix, remote.broker.MQTT)))
		return subscriber(1, prefix)(remote)
	}
}

// Acks delete the records, so the Kafka consumer must get them as soon as the worker does.
func TestAWaitingKafkaConsumerKeepsUpWithAWorker(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	n := node{T: t, broker: startBroker(t, "transient"), queue: "q"}
	n.declare(nil)
	var fetched atomic.Int64
	consumer := client.Kafka(t, n.broker, kgo.ConsumeTopics(n.queue))
	go func() {
		for t.Context().Err() == nil {
			fetched.Add(int64(consumer.PollFetches(t.Context()).NumRecords()))
		}
	}()
	deliveries, ch := n.consume(n.channel(), n.queue), n.confirmingChannel()
	go func() {
		for d := range deliveries {
			time.Sleep(100 * time.Microsecond) // simulated work
			d.Ack(false)
		}
	}()
	time.Sleep(settleTime)
	const messages = 200
	for i := range messages {
		n.must(ch.Publish("", n.queue, false, false, amqp.Publishing{}))
		time.Sleep(time.Duration(i%5) * 700 * time.Microsecond)
	}
	time.Sleep(settleTime)
	if got := fetched.Load(); got != messages {
		t.Errorf("the Kafka consumer got %d of %d messages", got, messages)
	}
}
