package outbox_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/outbox"
	"github.com/polylog-broker/polylog/outbox/internal/testbed"
	"github.com/polylog-broker/polylog/outbox/outboxamqp"
	"github.com/polylog-broker/polylog/outbox/outboxkafka"
)

// protocol is a broker with the protocol that reaches it. The build tag soak adds RabbitMQ.
type protocol struct {
	name          string
	kafka         bool
	start, shared func() (*testbed.Broker, error)
}

var (
	sharedPolylog = shared(startPolylog)
	protocols     = []protocol{
		{"polylog-amqp", false, startPolylog, sharedPolylog},
		{"polylog-kafka", true, startPolylog, sharedPolylog},
	}
)

// link is the way to a running broker.
type link struct {
	URL   string // for AMQP
	Kafka string // if set, senders and consumers speak Kafka
}

func (p protocol) link(b *testbed.Broker) link {
	if p.kafka {
		return link{b.URL, b.Kafka}
	}
	return link{URL: b.URL}
}

type closingSender interface {
	outbox.Sender
	Close()
}

func (l link) sender() (closingSender, error) {
	if l.Kafka != "" {
		return outboxkafka.NewSender(kgo.SeedBrokers(l.Kafka))
	}
	return outboxamqp.NewSender(outboxamqp.Broker{URLs: []string{l.URL}}, outboxamqp.SenderOptions{})
}

// consume runs the protocol's consumer. The handler gets the body.
func (l link) consume(ctx context.Context, inbox *outbox.Inbox[any], topic string, handle func(tx any, body string) error) error {
	if l.Kafka != "" {
		return outboxkafka.Consume(ctx, inbox, func(_ context.Context, tx any, r *kgo.Record) error {
			return handle(tx, string(r.Value))
		}, kgo.SeedBrokers(l.Kafka), kgo.ConsumeTopics(topic), kgo.ConsumerGroup(topic), kgo.InstanceID("only"),
			kgo.AutoCommitInterval(200*time.Millisecond), kgo.MetadataMinAge(200*time.Millisecond))
	}
	return outboxamqp.Consume(ctx, inbox, outboxamqp.Broker{URLs: []string{l.URL}}, topic,
		func(_ context.Context, tx any, d amqp.Delivery) error { return handle(tx, string(d.Body)) })
}

func (f *fixture) sender(l link) outbox.Sender {
	s, err := l.sender()
	check(f, err)
	f.Cleanup(s.Close)
	return s
}

func (f *fixture) channel(l link) *amqp.Channel {
	f.Helper()
	conn, err := amqp.Dial(l.URL)
	check(f, err)
	f.Cleanup(func() { conn.Close() })
	ch, err := conn.Channel()
	check(f, err)
	return ch
}

// queue declares a queue with a new name, which in Polylog is a Kafka topic too.
func (f *fixture) queue(ch *amqp.Channel, args amqp.Table) string {
	f.Helper()
	q, err := ch.QueueDeclare(outbox.NewID(), true, false, false, false, args)
	check(f, err)
	return q.Name
}

func (f *fixture) drain(ch *amqp.Channel, queue string) (all []amqp.Delivery) {
	f.Helper()
	for {
		d, ok, err := ch.Get(queue, true)
		if check(f, err); !ok {
			return all
		}
		all = append(all, d)
	}
}

func idsOf(deliveries []amqp.Delivery) (ids []string) {
	for _, d := range deliveries {
		ids = append(ids, d.MessageId)
	}
	return ids
}

func onEachProtocol(t *testing.T, protocols []protocol, test func(*fixture, link)) {
	t.Parallel()
	for _, p := range protocols {
		t.Run(p.name, func(t *testing.T) {
			t.Parallel()
			b, err := p.shared()
			check(t, err)
			test(newFixture(t, databases[0], databases[0].create(t)), p.link(b))
		})
	}
}

func TestAMessageArrivesWithItsIDKeyAndHeaders(t *testing.T) {
	onEachProtocol(t, protocols, func(f *fixture, l link) {
		ch := f.channel(l)
		q := f.queue(ch, nil)
		f.publish(outbox.Message{Topic: q, Key: "k", Body: []byte("{}"),
			Headers: map[string]string{"content-type": "application/json", "trace": "7"}})
		f.relay(f.sender(l), relayOptions{})
		f.awaitSent(1)
		d := f.drain(ch, q)[0]
		equal[any](f, []any{d.MessageId, len(d.MessageId), d.Headers["x-record-key"], d.ContentType, d.Headers["trace"], string(d.Body)},
			f.list(outbox.Sent)[0].ID, 36, "k", "application/json", "7", "{}")
		if l.Kafka == "" && d.DeliveryMode != amqp.Persistent {
			f.Fatal("the message is not persistent")
		}
	})
}

func TestPolylogDropsAMessageThatIsSentTwice(t *testing.T) {
	onEachProtocol(t, protocols[:1], func(f *fixture, l link) {
		ch := f.channel(l)
		q := f.queue(ch, amqp.Table{"x-message-deduplication": true})
		f.publish(outbox.Message{Topic: q})
		f.relay(f.sender(l), relayOptions{})
		f.awaitSent(1)
		e := f.list(outbox.Sent)[0]
		check(f, f.box.SendAgain(f.ctx, e.Seq))
		f.await("it is sent twice", func() bool { return f.box.Counters().Sent == 2 })
		equal(f, idsOf(f.drain(ch, q)), e.ID)
	})
}

func TestEachKindOfRefusalHitsOnlyItsMessage(t *testing.T) {
	onEachProtocol(t, protocols, func(f *fixture, l link) {
		ch := f.channel(l)
		q := f.queue(ch, nil)
		noise := make([]byte, 2<<20)
		rand.NewChaCha8([32]byte{}).Read(noise)
		bad := []outbox.Message{
			{ID: "no exchange", Exchange: "missing", Topic: q},
			{ID: "no queue", Topic: "missing"},
			{ID: "queue full", Topic: f.queue(ch, amqp.Table{"x-max-length": 0, "x-overflow": "reject-publish"})},
			{ID: "too large", Topic: q, Body: noise},
		}
		var want []string
		for i, m := range bad {
			good, ids := series(q, fmt.Sprint("good", i), 3)
			m.Key = m.ID
			f.publish(append(good, m, outbox.Message{ID: "behind " + m.ID, Topic: q, Key: m.Key})...)
			want = append(want, ids...)
		}
		f.relay(f.sender(l), relayOptions{MinBackoff: time.Hour})
		f.awaitSent(len(want))
		f.await("each bad message was refused four times", func() bool { return f.box.Counters().Refused == 16 })
		for _, e := range f.list(outbox.Failing) {
			f.Logf("%s: %s", e.ID, e.LastError)
		}
		if b := f.backlog(); b.Failing != 4 || b.Held != 4 {
			f.Fatalf("the backlog is %+v", b)
		}
		// The channel that closes over the large body may drop confirms, so there may be repeats.
		equal(f, slices.Compact(slices.Sorted(slices.Values(idsOf(f.drain(ch, q))))), want...)
	})
}

func TestAFullQueueKeepsTheOrderOfAKey(t *testing.T) {
	onEachProtocol(t, protocols, func(f *fixture, l link) {
		ch := f.channel(l)
		q := f.queue(ch, amqp.Table{"x-max-length": 3, "x-overflow": "reject-publish"})
		messages, want := series(q, "k", 20)
		f.publish(messages...)
		f.relay(f.sender(l), relayOptions{MaxAttempts: 1 << 30, MinBackoff: time.Millisecond, MaxBackoff: 10 * time.Millisecond})
		f.await("the queue is full", func() bool { return f.box.Counters().Refused > 0 })
		var got []string
		f.await("all have arrived", func() bool {
			got = append(got, idsOf(f.drain(ch, q))...)
			return len(got) >= len(want)
		})
		equal(f, got, want...)
	})
}

// Kafka's protocol refuses a batch whole, also the records that would fit.
func TestAQueueTakesThePartOfABatchThatFits(t *testing.T) {
	onEachProtocol(t, protocols, func(f *fixture, l link) {
		ch := f.channel(l)
		q := f.queue(ch, amqp.Table{"x-max-length": 3, "x-overflow": "reject-publish"})
		var messages []outbox.Message
		for i := range 20 {
			messages = append(messages, outbox.Message{ID: fmt.Sprint(i), Topic: q})
		}
		var confirmed []string
		for i, err := range f.sender(l).Send(f.ctx, messages) {
			if err == nil {
				confirmed = append(confirmed, messages[i].ID)
			} else if !errors.Is(err, outbox.ErrRefused) {
				f.Fatal(err)
			}
		}
		if len(confirmed) != 3 {
			f.Fatalf("the confirmed messages are %v", confirmed)
		}
		equal(f, slices.Sorted(slices.Values(idsOf(f.drain(ch, q)))), slices.Sorted(slices.Values(confirmed))...)
	})
}

func TestAQueueMayBeDeletedAndDeclaredAgain(t *testing.T) {
	onEachProtocol(t, protocols, func(f *fixture, l link) {
		ch := f.channel(l)
		// Without a policy, Polylog keeps the topic for the Kafka clients of the other tests.
		q := f.queue(ch, amqp.Table{"x-ack-policy": "delete"})
		f.relay(f.sender(l), relayOptions{MaxAttempts: 1 << 30, MaxBackoff: 50 * time.Millisecond})
		f.publish(outbox.Message{ID: "first", Topic: q})
		f.awaitSent(1)
		_, err := ch.QueueDelete(q, false, false, false)
		check(f, err)
		f.publish(outbox.Message{ID: "second", Topic: q})
		f.await("the message is refused", func() bool { return f.box.Counters().Refused > 0 })
		_, err = ch.QueueDeclare(q, true, false, false, false, nil)
		check(f, err)
		f.awaitSent(2)
		equal(f, slices.Compact(idsOf(f.drain(ch, q))), "second")
	})
}

func TestUnroutableMessagesCanBeDropped(t *testing.T) {
	onEachProtocol(t, protocols[:1], func(f *fixture, l link) {
		s, err := outboxamqp.NewSender(outboxamqp.Broker{URLs: []string{l.URL}, Declare: func(ch *amqp.Channel) error {
			return ch.ExchangeDeclare("unheard", "fanout", true, false, false, false, nil)
		}}, outboxamqp.SenderOptions{DropUnroutable: true})
		check(f, err)
		defer s.Close()
		equal(f, s.Send(f.ctx, []outbox.Message{{Exchange: "unheard"}}), nil)
	})
}

func TestABrokerThatIsDownRefusesNothing(t *testing.T) {
	t.Parallel()
	for _, p := range protocols {
		t.Run(p.name, func(t *testing.T) {
			t.Parallel()
			b, err := p.start()
			check(t, err)
			t.Cleanup(b.Close)
			f, l := newFixture(t, databases[0], databases[0].create(t)), p.link(b)
			q := f.queue(f.channel(l), nil)
			f.relay(f.sender(l), relayOptions{SendTimeout: time.Second})
			f.publish(outbox.Message{ID: "before", Topic: q})
			f.awaitSent(1)
			b.Kill()
			outages := f.box.Counters().Outages
			f.publish(outbox.Message{ID: "during", Topic: q})
			f.await("the relay has failed twice", func() bool { return f.box.Counters().Outages >= outages+2 })
			equal(f, []uint64{f.box.Counters().Refused}, 0)
			check(t, b.Start())
			// A RabbitMQ that was killed just after the declaration may not route to the queue.
			ch := f.channel(l)
			_, err = ch.QueueDeclare(q, true, false, false, false, nil)
			check(t, err)
			f.awaitSent(2)
			ids := idsOf(f.drain(ch, q))
			if t.Logf("the queue has %v", ids); !slices.Contains(ids, "during") {
				t.Fail()
			}
		})
	}
}

func TestAConsumerHandlesEachIDOnceAndPublishesInItsTransaction(t *testing.T) {
	onEachProtocol(t, protocols, func(f *fixture, l link) {
		ch := f.channel(l)
		replies, dead := f.queue(ch, nil), f.queue(ch, nil)
		q := f.queue(ch, amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead})
		for _, id := range strings.Fields("a flaky a refused flaky b") {
			f.publish(outbox.Message{ID: id, Topic: q, Key: "k", Body: []byte(id)})
		}
		f.relay(f.sender(l), relayOptions{})
		f.awaitSent(6)
		for range 2 {
			check(f, ch.Publish("", q, false, false, amqp.Publishing{Body: []byte("no id")}))
		}
		failed := false
		stop := f.background(func(ctx context.Context) error {
			return l.consume(ctx, f.inbox, q, func(tx any, body string) error {
				err := errors.Join(f.note(tx, body), f.box.Publish(ctx, tx, outbox.Message{ID: body, Topic: replies, Key: "k"}))
				switch {
				case body == "refused":
					return outbox.ErrRefused
				case body == "flaky" && !failed:
					failed = true
					return errors.New("not yet")
				}
				return err
			})
		})
		f.awaitSent(11)
		stop()
		equal(f, f.notes(), "a", "b", "flaky", "no id", "no id")
		equal(f, idsOf(f.drain(ch, replies)), "a", "flaky", "b", "no id", "no id")
		if c := f.inbox.Counters(); c != (outbox.InboxCounters{Handled: 5, Duplicates: 2, Failures: 1, Refused: 1}) {
			f.Fatalf("the counters are %+v", c)
		}
		if l.Kafka == "" {
			equal(f, idsOf(f.drain(ch, dead)), "refused")
		}

		// The next consumer gets nothing that the first has acknowledged.
		f.publish(outbox.Message{Topic: q, Body: []byte("last")})
		f.background(func(ctx context.Context) error {
			return l.consume(ctx, f.inbox, q, func(tx any, body string) error { return f.note(tx, body) })
		})
		f.await("the last is handled", func() bool { return slices.Contains(f.notes(), "last") })
		if c := f.inbox.Counters(); c.Duplicates != 2 || slices.Contains(f.notes(), "refused") {
			f.Fatalf("messages came again: %+v", c)
		}
	})
}
