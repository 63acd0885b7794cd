package waits

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// operation does something once or several times, and returns how long each took.
type operation func() []time.Duration

func timed(do func()) operation {
	return func() []time.Duration {
		began := time.Now()
		do()
		return []time.Duration{time.Since(began)}
	}
}

// stand is what one row of the table works with.
type stand struct {
	*testing.T
	node *harness.Broker
	id   int32  // of the node; -1 if it is alone
	name string // of the row's queue or topic
	all  []*harness.Broker
}

func (s *stand) must(err error) {
	if err != nil {
		s.Helper()
		s.Fatal(err)
	}
}

func (s *stand) channel() *amqp.Channel {
	conn, err := amqp.Dial("amqp://guest:guest@" + s.node.AMQP)
	s.must(err)
	s.Cleanup(func() { conn.Close() })
	ch, err := conn.Channel()
	s.must(err)
	return ch
}

// queue returns a channel that has declared the row's queue, and published some messages to it.
func (s *stand) queue(backlog int) *amqp.Channel {
	ch := s.channel()
	_, err := ch.QueueDeclare(s.name, true, false, false, false, nil)
	s.must(err)
	for range backlog {
		s.publish(ch)
	}
	return ch
}

// publish waits for the confirm, if the channel has asked for confirms.
func (s *stand) publish(ch *amqp.Channel) { s.publishBody(ch, nil) }

func (s *stand) publishBody(ch *amqp.Channel, body []byte) {
	answer, err := ch.PublishWithDeferredConfirm("", s.name, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body})
	if err != nil || answer != nil && !answer.Wait() {
		s.Errorf("a message to %s is refused: %v", s.name, err)
	}
}

func (s *stand) consume(ch *amqp.Channel, queue string, autoAck bool) <-chan amqp.Delivery {
	deliveries, err := ch.Consume(queue, "", autoAck, false, false, false, nil)
	s.must(err)
	return deliveries
}

func confirm(s *stand) operation {
	ch := s.queue(0)
	s.must(ch.Confirm(false))
	return timed(func() { s.publish(ch) })
}

func confirmAmongTwelve(s *stand) operation { return confirmAmong(s, []*harness.Broker{s.node}, 0) }

func confirmOnAllNodes(s *stand) operation { return confirmAmong(s, s.all, 0) }

func confirmAfterPauses(s *stand) operation { return confirmAmong(s, s.all, 6*unit) }

// confirmAmong has each of twelve publishers send its next message when the last one is confirmed,
// and a random part of the pause is over. It returns their mean wait.
func confirmAmong(s *stand, nodes []*harness.Broker, pause time.Duration) operation {
	publishers := make([]operation, 12)
	for i := range publishers {
		publishers[i] = confirm(&stand{T: s.T, node: nodes[i%len(nodes)], name: s.name})
	}
	return func() []time.Duration {
		var all sync.WaitGroup
		took := make([][]time.Duration, len(publishers))
		for i, publish := range publishers {
			all.Go(func() {
				time.Sleep(time.Duration(i) * unit / 5)
				for range 15 {
					took[i] = append(took[i], publish()...)
					time.Sleep(rand.N(pause + 1))
				}
			})
		}
		all.Wait()
		waits, sum := slices.Concat(took...), time.Duration(0)
		for _, wait := range waits {
			sum += wait
		}
		return slices.Repeat([]time.Duration{sum / time.Duration(len(waits))}, samples) // one run is enough
	}
}

func commitPublish(s *stand) operation {
	ch := s.queue(0)
	s.must(ch.Tx())
	return timed(func() {
		s.publish(ch)
		s.must(ch.TxCommit())
	})
}

func deliver(s *stand) operation {
	ch := s.queue(0)
	deliveries := s.consume(s.channel(), s.name, false)
	return timed(func() {
		s.publish(ch)
		s.must((<-deliveries).Ack(false))
	})
}

func deliverOnAllNodes(s *stand) operation { return deliverAmong(s, nil) }

func deliverAmongTwelve(s *stand) operation { return deliverAmong(s, s.all) }

// deliverAmong has a worker on each node, and returns their mean wait from the publish. Twelve
// publishers on some nodes send one confirmed message after the other. Without such nodes, one
// publisher sends one.
func deliverAmong(s *stand, nodes []*harness.Broker) operation {
	publishers, each := []*amqp.Channel{s.queue(0)}, 1
	if len(nodes) > 0 {
		publishers, each = nil, 15
		for i := range 12 {
			publishers = append(publishers, (&stand{T: s.T, node: nodes[i%len(nodes)]}).channel())
			s.must(publishers[i].Confirm(false))
		}
	}
	waits := make(chan time.Duration, each*len(publishers))
	for _, node := range s.all {
		ch := (&stand{T: s.T, node: node}).channel()
		s.must(ch.Qos(100, 0, false))
		deliveries := s.consume(ch, s.name, false)
		go func() {
			for d := range deliveries {
				waits <- time.Since(time.Unix(0, int64(binary.BigEndian.Uint64(d.Body))))
				_ = d.Ack(false) // it fails only when the test is over
			}
		}()
	}
	return func() []time.Duration {
		var all sync.WaitGroup
		for i, ch := range publishers {
			all.Go(func() {
				time.Sleep(time.Duration(i) * unit / 5)
				for range each {
					s.publishBody(ch, binary.BigEndian.AppendUint64(nil, uint64(time.Now().UnixNano())))
				}
			})
		}
		all.Wait()
		var sum time.Duration
		for range cap(waits) {
			sum += <-waits
		}
		return slices.Repeat([]time.Duration{sum / time.Duration(cap(waits))}, min(each, samples))
	}
}

// deliverNext is a slow worker with a prefetch of 1 and a backlog.
func deliverNext(s *stand) operation {
	ch := s.queue(2*samples + 1)
	s.must(ch.Qos(1, 0, false))
	deliveries := s.consume(ch, s.name, false)
	held := <-deliveries
	return timed(func() {
		s.must(held.Ack(false))
		held = <-deliveries
	})
}

func get(s *stand) operation {
	ch := s.queue(2 * samples)
	return timed(func() {
		d, _, err := ch.Get(s.name, false)
		s.must(errors.Join(err, d.Ack(false))) // the ack fails if the queue was empty
	})
}

// afterAck times a request that directly follows the ack of a message.
func afterAck(s *stand, ch *amqp.Channel, request func() error) operation {
	return func() []time.Duration {
		d, _, err := ch.Get(s.name, false)
		s.must(err)
		time.Sleep(10 * unit) // the claim reaches the disk
		s.must(d.Ack(false))
		return timed(func() { s.must(request()) })()
	}
}

func getAfterAck(s *stand) operation {
	ch := s.queue(4 * samples)
	return afterAck(s, ch, func() error {
		d, _, err := ch.Get(s.name, false)
		return errors.Join(err, d.Ack(false))
	})
}

// emptyGetAfterAck is a worker that polls a queue with a higher priority before each job.
func emptyGetAfterAck(s *stand) operation {
	ch := s.queue(2 * samples)
	urgent, err := ch.QueueDeclare(s.name+"-urgent", true, false, false, false, nil)
	s.must(err)
	return afterAck(s, ch, func() error {
		_, _, err := ch.Get(urgent.Name, false)
		return err
	})
}

func qosAfterAck(s *stand) operation {
	ch := s.queue(2 * samples)
	return afterAck(s, ch, func() error { return ch.Qos(1, 0, false) })
}

// repeated times a declaration that has been made before.
func repeated(s *stand, declare func() error) operation {
	s.must(declare())
	return timed(func() { s.must(declare()) })
}

func redeclareQueue(s *stand) operation {
	ch := s.channel()
	return repeated(s, func() error {
		_, err := ch.QueueDeclare(s.name, true, false, false, false, nil)
		return err
	})
}

func redeclareExchange(s *stand) operation {
	ch := s.channel()
	return repeated(s, func() error { return ch.ExchangeDeclare(s.name, "topic", true, false, false, false, nil) })
}

func rebind(s *stand) operation {
	ch := s.queue(0)
	return repeated(s, func() error { return ch.QueueBind(s.name, "key", "amq.direct", false, nil) })
}

// call is a request and its reply, both transient and without confirms or acknowledgements.
func call(s *stand) operation {
	listen := func() (*amqp.Channel, string, <-chan amqp.Delivery) {
		ch := s.channel()
		q, err := ch.QueueDeclare("", false, false, true, false, nil)
		s.must(err)
		return ch, q.Name, s.consume(ch, q.Name, true)
	}
	server, service, requests := listen()
	caller, replyTo, replies := listen()
	return timed(func() {
		s.must(caller.Publish("", service, false, false, amqp.Publishing{ReplyTo: replyTo}))
		s.must(server.Publish("", (<-requests).ReplyTo, false, false, amqp.Publishing{}))
		<-replies
	})
}

func (s *stand) isNode(id int32) bool { return s.id < 0 || id == s.id }

// topic creates the row's topic, and returns a client and a partition that the node leads.
func (s *stand) topic(more ...kgo.Opt) (*kgo.Client, int32) {
	c, err := kgo.NewClient(append(more, kgo.SeedBrokers(s.node.Kafka), kgo.ProducerLinger(0), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	s.must(err)
	s.Cleanup(c.Close)
	admin := kadm.NewClient(c)
	_, err = admin.CreateTopic(s.Context(), 48, -1, nil, s.name)
	s.must(err)
	time.Sleep(unit) // all nodes hear of it
	topics, err := admin.ListTopics(s.Context(), s.name)
	s.must(err)
	return c, int32(slices.IndexFunc(topics[s.name].Partitions.Sorted(), func(p kadm.PartitionDetail) bool { return s.isNode(p.Leader) }))
}

func produce(s *stand) operation {
	c, partition := s.topic()
	return timed(func() {
		s.must(c.ProduceSync(s.Context(), &kgo.Record{Topic: s.name, Partition: partition}).FirstErr())
	})
}

// produceTen sends requests without waiting for answers, as librdkafka does by default.
func produceTen(s *stand) operation {
	c, partition := s.topic(kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(10))
	return timed(func() {
		first := kgo.AbortingFirstErrPromise(c)
		for range 10 {
			c.Produce(s.Context(), &kgo.Record{Topic: s.name, Partition: partition}, first.Promise())
			time.Sleep(10 * time.Microsecond) // each record gets a request of its own
		}
		s.must(first.Err())
	})
}

func commitOffset(s *stand) operation {
	c, partition := s.topic()
	admin, group := kadm.NewClient(c), s.name
	for i := 0; !s.isNode(admin.FindGroupCoordinators(s.Context(), group)[group].NodeID); i++ {
		group = fmt.Sprint(s.name, "-", i)
	}
	var at int64
	return timed(func() {
		var offsets kadm.Offsets
		at++
		offsets.AddOffset(s.name, partition, at, -1)
		s.must(admin.CommitAllOffsets(s.Context(), group, offsets))
	})
}
