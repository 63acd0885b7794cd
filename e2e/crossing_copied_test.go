package e2e

import (
	"fmt"
	"slices"
	"testing"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// kafkaStep is what a Kafka program does to a record whose headers it passes on.
type kafkaStep struct {
	name   string
	change func(*kgo.Record)
	breaks bool // the envelope no longer matches
}

func setHeader(name, value string) func(*kgo.Record) {
	return func(r *kgo.Record) {
		r.Headers[slices.IndexFunc(r.Headers, func(h kgo.RecordHeader) bool { return h.Key == name })].Value = []byte(value)
	}
}

func addHeader(name, value string) func(*kgo.Record) {
	return func(r *kgo.Record) { r.Headers = append(r.Headers, kgo.RecordHeader{Key: name, Value: []byte(value)}) }
}

func lastHeader(r *kgo.Record, name string) (value string) {
	for _, h := range r.Headers {
		if h.Key == name {
			value = string(h.Value)
		}
	}
	return value
}

var kafkaSteps = []kafkaStep{
	{"copies", func(*kgo.Record) {}, false},
	{"changes the key", func(r *kgo.Record) { r.Key = []byte("till7") }, false},
	{"adds to the key", func(r *kgo.Record) { r.Key = slices.Concat(r.Key, []byte("-7")) }, false},
	{"changes the value", func(r *kgo.Record) { r.Value = []byte("jam") }, false},
	{"adds to the value", func(r *kgo.Record) { r.Value = slices.Concat(r.Value, []byte(" and jam")) }, false},
	{"deletes the value", func(r *kgo.Record) { r.Value = nil }, true},
	{"changes a header", setHeader("shop", "south"), false},
	{"changes an annotation", setHeader("x-step", "second"), false},
	{"adds a header", addHeader("worker", "7"), true},
	{"removes a header", func(r *kgo.Record) {
		r.Headers = slices.DeleteFunc(r.Headers, func(h kgo.RecordHeader) bool { return h.Key == "shop" })
	}, true},
	{"adds a priority", addHeader("x-priority", "9"), true},
}

// publishByEach returns the records of one message of each protocol in the queue events. Those of
// AMQP come first, and have a typed header and the priority 5.
func publishByEach(t *testing.T, b *harness.Broker) []*kgo.Record {
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	client.Declare(t, ch, "events", nil)
	must(t, ch.QueueBind("events", "events.#", "amq.topic", false, nil))
	must(t, ch.Confirm(false))
	confirmed, err := ch.PublishWithDeferredConfirm("amq.topic", "events.a", false, false, amqp.Publishing{
		Body: []byte("tea"), ContentType: "text/plain", Priority: 5, UserId: "guest",
		Headers: amqp.Table{"count": int32(3), "shop": "north", "x-step": "first", "CC": []any{"payroll"}},
	})
	must(t, err)
	confirmed.Wait()
	newCrosser(t, b).send("/exchanges/amq.topic/events.b", &amqp10.Message{
		Value: "tea", Header: &amqp10.MessageHeader{Priority: 5}, Properties: &amqp10.MessageProperties{ContentType: new("text/plain")},
		Annotations: amqp10.Annotations{"x-step": "first"}, ApplicationProperties: map[string]any{"count": int32(3), "shop": "north"},
	})
	client.ConnectPaho(t, b, &paho.Connect{CleanStart: true}).Send(&paho.Publish{
		Topic: "events/c", Payload: []byte("tea"), QoS: 1, Retain: true, Properties: &paho.PublishProperties{
			ContentType: "text/plain", User: paho.UserProperties{{Key: "count", Value: "3"}, {Key: "shop", Value: "north"}, {Key: "x-step", Value: "first"}},
		},
	})
	r := &kgo.Record{Topic: "events", Key: []byte("d"), Value: []byte("tea")}
	for pair := range slices.Chunk([]string{"content-type", "text/plain", "count", "3", "shop", "north", "x-step", "first"}, 2) {
		addHeader(pair[0], pair[1])(r)
	}
	client.Produce(t, client.Kafka(t, b), r)
	events := client.FetchAll(t, b, "events")
	if len(events) != 4 {
		t.Fatalf("%d of 4 messages are stored", len(events))
	}
	return events
}

func TestWhatAKafkaProgramPassesOnComesOutByEachProtocol(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	events := publishByEach(t, b)
	ch, c, till := client.OpenChannel(t, client.DialAMQP(t, b)), newCrosser(t, b), client.DialPaho(t, b, "cmd/#")
	client.Declare(t, ch, "cmd", amqp.Table{"x-dead-letter-exchange": "amq.direct"})
	for queue, key := range map[string]string{"cmd10": "none", "dead": "cmd", "payroll": "payroll"} {
		client.Declare(t, ch, queue, nil)
		must(t, ch.QueueBind(queue, key, "amq.direct", false, nil))
	}
	link := c.receiver("cmd10")

	type result struct {
		*kgo.Record
		name  string
		typed bool
	}
	var results []result
	for _, codec := range []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression()} {
		var batch []*kgo.Record
		for i, protocol := range []string{"0-9-1", "1.0", "MQTT", "Kafka"} {
			for _, step := range kafkaSteps {
				r := &kgo.Record{Topic: "cmd", Key: events[i].Key, Value: events[i].Value, Headers: slices.Clone(events[i].Headers)}
				step.change(r)
				batch = append(batch, r, &kgo.Record{Topic: "cmd10", Key: r.Key, Value: r.Value, Headers: r.Headers})
				results = append(results, result{r, fmt.Sprintf("from %s, a program that %s", protocol, step.name), i < 2 && !step.breaks})
			}
		}
		client.Produce(t, client.Kafka(t, b, kgo.ProducerBatchCompression(codec)), batch...)
	}

	stored := client.FetchAll(t, b, "cmd")
	if len(stored) != len(results) {
		t.Fatalf("%d of %d records are stored", len(stored), len(results))
	}
	for i, r := range results {
		check := func(reader string, got, want []any) {
			t.Helper()
			if fmt.Sprintf("%#v", got) != fmt.Sprintf("%#v", want) {
				t.Errorf("%s: %s gets %#v, want %#v", r.name, reader, got, want)
			}
		}
		// Every reader gets these, and AMQP's also the type of count, the priority and no user-id.
		all := []any{string(r.Value), "text/plain", lastHeader(r.Record, "shop"), lastHeader(r.Record, "x-step"), lastHeader(r.Record, "worker")}
		text := func(header any) string { s, _ := header.(string); return s }
		count, priority := any("3"), uint8(0)
		if r.typed {
			count, priority = int32(3), 5
		} else if lastHeader(r.Record, "x-priority") != "" {
			priority = 9
		}

		k := stored[i]
		check("Kafka", []any{
			string(k.Value), lastHeader(k, "content-type"), lastHeader(k, "shop"), lastHeader(k, "x-step"), lastHeader(k, "worker"), k.Key, k.Offset,
		}, append(all, r.Key, r.Offset))
		m := client.Arrival(t, till.Messages)
		user := m.Properties.User
		check("MQTT", []any{string(m.Payload), m.Properties.ContentType, user.Get("shop"), user.Get("x-step"), user.Get("worker"), m.Topic},
			append(all, "cmd/"+string(r.Key)))
		d := client.Get(t, ch, "cmd")
		check("0-9-1", []any{
			string(d.Body), d.ContentType, text(d.Headers["shop"]), d.Headers["x-step"], text(d.Headers["worker"]),
			d.Headers["x-record-key"], d.Headers["count"], d.Priority, d.UserId,
		}, append(all, string(r.Key), count, priority, ""))
		must(t, d.Reject(false))
		n := c.next(link)
		body, _ := n.Value.(string)
		if priority == 0 {
			priority = 4 // the default of 1.0
		}
		check("1.0", []any{
			body + string(n.GetData()), *n.Properties.ContentType, text(n.ApplicationProperties["shop"]), n.Annotations["x-step"],
			text(n.ApplicationProperties["worker"]), n.Annotations["x-record-key"],
			n.ApplicationProperties["count"], n.Header.Priority, string(n.Properties.UserID),
		}, append(all, string(r.Key), count, priority, ""))
	}
	var keys, deadKeys []string
	for i, letter := range awaitRecords(t, b, "dead", len(results)) {
		keys, deadKeys = append(keys, string(results[i].Key)), append(deadKeys, string(letter.Key))
	}
	slices.Sort(keys)
	if slices.Sort(deadKeys); !slices.Equal(deadKeys, keys) {
		t.Errorf("the dead letters have the keys %q, want %q", deadKeys, keys)
	}
	client.ExpectEmpty(t, ch, "payroll")
}

func TestAKeyAndAnExpiryCountBehindACopiedEnvelope(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	ch, till := client.OpenChannel(t, client.DialAMQP(t, b)), client.DialPaho(t, b, "out/#")
	for _, queue := range []string{"in", "out", "dead"} {
		client.Declare(t, ch, queue, nil)
	}
	client.Declare(t, ch, "work", amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	must(t, ch.QueueBind("out", "results", "amq.direct", false, nil))
	routedTopic(t, b, "results", "amq.direct")
	must(t, trySettings(t, b, "results", "route.key=topic"))
	must(t, ch.Publish("", "in", false, false, amqp.Publishing{Body: []byte("tea")}))
	awaitRecords(t, b, "in", 1)
	client.ConnectPaho(t, b, &paho.Connect{CleanStart: true}).Send(&paho.Publish{
		Topic: "in/a", Payload: []byte("tea"), QoS: 1, Properties: &paho.PublishProperties{MessageExpiry: new(uint32(3600))},
	})
	inputs, expirations := awaitRecords(t, b, "in", 2), []string{"", "3600000"}
	for _, codec := range []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression()} {
		producer := client.Kafka(t, b, kgo.ProducerBatchCompression(codec))
		for i, in := range inputs {
			for _, topic := range []string{"results", "work"} {
				client.Produce(t, producer, &kgo.Record{Topic: topic, Key: []byte("ann"), Value: make([]byte, 1000), Headers: in.Headers})
			}
			topic, routed, direct := client.Arrival(t, till.Messages).Topic, client.Get(t, ch, "out"), client.Get(t, ch, "work")
			got := []any{topic, routed.Headers["x-record-key"], direct.Headers["x-record-key"], routed.Expiration}
			if want := []any{"out/ann", "ann", "ann", expirations[i]}; !slices.Equal(got, want) {
				t.Errorf("with the headers %q: got %q, want %q", in.Headers, got, want)
			}
			must(t, direct.Reject(false))
		}
	}
	for _, r := range append(awaitRecords(t, b, "out", 4), awaitRecords(t, b, "dead", 4)...) {
		if string(r.Key) != "ann" {
			t.Errorf("a record in %s has the key %q", r.Topic, r.Key)
		}
	}
}

// awaitRecords returns the records of a topic once it has n.
func awaitRecords(t *testing.T, b *harness.Broker, topic string, n int) (rs []*kgo.Record) {
	t.Helper()
	await(t, fmt.Sprint(n, " records in ", topic), func() error {
		if rs = client.FetchAll(t, b, topic); len(rs) != n {
			return fmt.Errorf("it has %d", len(rs))
		}
		return nil
	})
	return rs
}

func TestATombstoneStaysOneOnEveryWay(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	must(t, ch.ExchangeDeclare("slow", "x-delayed-message", true, false, false, false, amqp.Table{"x-delayed-type": "fanout"}))
	client.Declare(t, ch, "jobs", amqp.Table{"x-ack-policy": "delete", "x-dead-letter-exchange": "amq.fanout"})
	client.Declare(t, ch, "failed", nil)
	must(t, ch.QueueBind("jobs", "", "slow", false, nil))
	routedTopic(t, b, "customers", "slow")
	isTombstoneIn := func(queue, after string) {
		t.Helper()
		if r := awaitRecords(t, b, queue, 1)[0]; r.Value != nil || string(r.Key) != "ann" {
			t.Fatalf("after %s the key is %q and the value %#v", after, r.Key, r.Value)
		}
	}

	client.Produce(t, client.Kafka(t, b), &kgo.Record{Topic: "customers", Key: []byte("ann"), Headers: []kgo.RecordHeader{{Key: "x-delay", Value: []byte("1")}}})
	isTombstoneIn("jobs", "routing with a delay")
	must(t, client.Get(t, ch, "jobs").Reject(false))
	awaitKept(t, b, 1)
	must(t, ch.QueueBind("failed", "", "amq.fanout", false, nil))
	queueSays(t, b, "redrive "+undelivered, 0, "moved 1")
	isTombstoneIn("failed", "its time as an undelivered dead letter")
	queueSays(t, b, "redrive failed", 0, "moved 1")
	isTombstoneIn("jobs", "the redrive")
}
