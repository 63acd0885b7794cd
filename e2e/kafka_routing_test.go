package e2e

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/record"
)

// trySettings changes settings, given as name=value, as Kafka's tools do.
func trySettings(t *testing.T, b *harness.Broker, topic string, settings ...string) error {
	t.Helper()
	var changes []kadm.AlterConfig
	for _, s := range settings {
		name, value, _ := strings.Cut(s, "=")
		changes = append(changes, kadm.AlterConfig{Op: kadm.SetConfig, Name: name, Value: &value})
	}
	res, err := kadm.NewClient(client.Kafka(t, b)).AlterTopicConfigs(t.Context(), changes, topic)
	must(t, errors.Join(err, b.Settle()))
	if res[0].Err != nil {
		return fmt.Errorf("%w: %s", res[0].Err, res[0].ErrMessage)
	}
	return nil
}

// routedTopic creates a topic whose records an exchange routes too.
func routedTopic(t *testing.T, b *harness.Broker, topic, exchange string) {
	t.Helper()
	client.CreateTopic(t, b, topic, 1)
	must(t, trySettings(t, b, topic, "route.exchange="+exchange))
}

// produceSequence sends one batch of an idempotent producer, with a record for each key, and
// returns the answer as text.
func produceSequence(t *testing.T, b *harness.Broker, topic string, sequence int32, keys ...string) string {
	t.Helper()
	records := record.NewBuilder()
	records.SetProducer(7, 0, sequence)
	for _, key := range keys {
		records.Append(time.Now().UnixMilli(), []byte(key), []byte(key), nil)
	}
	raw, err := records.AppendTo(nil)
	must(t, err)
	c := client.Kafka(t, b)
	topics, err := kadm.NewClient(c).ListTopics(t.Context(), topic)
	must(t, err)
	req := kmsg.NewPtrProduceRequest()
	req.Topics = []kmsg.ProduceRequestTopic{{
		Topic: topic, TopicID: topics[topic].ID, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: raw}},
	}}
	resp, err := req.RequestWith(t.Context(), c)
	must(t, errors.Join(err, b.Settle()))
	p := resp.Topics[0].Partitions[0]
	if p.ErrorCode != 0 {
		return kerr.TypedErrorForCode(p.ErrorCode).Message + ": " + *p.ErrorMessage
	}
	return fmt.Sprint("offset ", p.BaseOffset)
}

// shownRecords returns the keys, the values and the headers after the first of a topic's records.
func shownRecords(t *testing.T, b *harness.Broker, topic string) (shown []string) {
	t.Helper()
	must(t, b.Settle())
	for _, r := range client.FetchAll(t, b, topic) {
		shown = append(shown, fmt.Sprintf("%s %s %s", r.Key, r.Value, r.Headers[min(1, len(r.Headers)):]))
	}
	return shown
}

func TestRecordKeyChangesOnALiveQueue(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	client.Declare(t, ch, "orders", amqp.Table{"x-record-key-from": "json:customer.id"})
	must(t, errors.Join(ch.QueueBind("orders", "#", "amq.topic", false, nil), ch.Confirm(false)))
	send := func(body string, headers amqp.Table) {
		t.Helper()
		m := amqp.Publishing{Body: []byte(body), MessageId: "m", CorrelationId: "c", Headers: headers}
		client.NewConfirmer(t, ch).Sends("amq.topic", "order.paid", m, true)
	}
	const body, plain = `{"customer":{"id":17}}`, "{correlation-id c} {message-id m}"
	const address = " {x-exchange amq.topic} {x-routing-key order.paid}]"
	for _, c := range []struct {
		setting, body string
		headers       amqp.Table
		want          string
	}{
		{"", body, nil, "17 " + body + " [" + plain + address},
		{"", "no JSON", nil, " no JSON [" + plain + address},
		{"", body, amqp.Table{"x-record-key": "own"}, "own " + body + " [" + plain + address},
		{"header:tenant", "b", amqp.Table{"tenant": int32(5)}, "5 b [{tenant 5} " + plain + address},
		{"message-id", "b", nil, "m b [" + plain + address},
		{"correlation-id", "b", nil, "c b [" + plain + address},
		{"none", "b", nil, " b [" + plain + address},
		{"routing-key", "b", nil, "order.paid b [" + plain + "]"},
	} {
		if c.setting != "" {
			must(t, trySettings(t, b, "orders", "record.key="+c.setting))
		}
		await(t, "the setting "+c.setting, func() error { // other nodes follow a moment later
			send(c.body, c.headers)
			shown, d := shownRecords(t, b, "orders"), client.Get(t, ch, "orders")
			must(t, d.Ack(false))
			client.ExpectFields(t, fmt.Sprintf("amq.topic|order.paid|%s|m|c|%#v", c.body, c.headers),
				d.Exchange, d.RoutingKey, string(d.Body), d.MessageId, d.CorrelationId, fmt.Sprintf("%#v", d.Headers))
			if got := shown[len(shown)-1]; got != c.want {
				return fmt.Errorf("the record is %q, want %q", got, c.want)
			}
			return nil
		})
	}
	for _, bad := range []string{"record.key=json:", "record.key=json:a..b", "record.key=body", "route.key=header:", "route.exchange="} {
		name, _, _ := strings.Cut(bad, "=")
		if err := trySettings(t, b, "orders", bad); !errors.Is(err, kerr.InvalidConfig) || !strings.Contains(err.Error(), name) {
			t.Errorf("%s gets %v", bad, err)
		}
	}
}

func TestRecordKeyChoosesThePartitionThatKafkaWould(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	conn := client.DialAMQP(t, b)
	client.Declare(t, client.OpenChannel(t, conn), "orders", amqp.Table{"x-record-key-from": "json:id", "x-partitions": 6})
	var texts []string
	for i := range 30 {
		texts = append(texts, fmt.Sprintf(`{"id":"customer-%d"}`, i))
	}
	client.PublishConfirmed(t, conn, "orders", texts...)
	must(t, b.Settle())
	records, partitioner := client.FetchAll(t, b, "orders"), kgo.StickyKeyPartitioner(nil).ForTopic("orders")
	for _, r := range records {
		if want := partitioner.Partition(r, 6); !strings.HasPrefix(string(r.Key), "customer-") || int(r.Partition) != want {
			t.Errorf("%s has the key %q and the partition %d, want %d", r.Value, r.Key, r.Partition, want)
		}
	}
	client.ExpectFields(t, "30", len(records))
}

func TestAKafkaProducerReachesAnExchange(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	ch, device := client.OpenChannel(t, client.DialAMQP(t, b)), client.DialPaho(t, b, "+/cmd")
	routedTopic(t, b, "events", "amq.topic")
	client.Declare(t, ch, "billing", nil)
	client.Declare(t, ch, "audit", amqp.Table{"x-record-key-from": "header:tenant"})
	for queue, key := range map[string]string{"events": "#", "billing": "order.*", "audit": "order.paid"} {
		must(t, ch.QueueBind(queue, key, "amq.topic", false, nil))
	}
	c, at := client.Kafka(t, b), time.UnixMilli(1764636300123)
	send := func(key, value string, headers ...string) {
		t.Helper()
		r := &kgo.Record{Topic: "events", Key: []byte(key), Value: []byte(value), Timestamp: at}
		for _, h := range headers {
			name, value, _ := strings.Cut(h, "=")
			r.Headers = append(r.Headers, kgo.RecordHeader{Key: name, Value: []byte(value)})
		}
		client.Produce(t, c, r)
	}
	expectDelivery := func(want string) {
		t.Helper()
		d := client.Get(t, ch, "billing")
		client.ExpectFields(t, want, d.Exchange, d.RoutingKey, string(d.Body), d.ContentType, d.Headers)
	}
	send("order.paid", "1", "content-type=text/plain", "tenant=t", "CC=other")
	expectDelivery("amq.topic|order.paid|1|text/plain|map[tenant:t x-timestamp-ms:1764636300123]")
	client.ExpectFields(t, "[t 1 [{x-timestamp-ms 1764636300123} {tenant t} {content-type text/plain} {timestamp 1764636300} {x-exchange amq.topic} {x-routing-key order.paid}]]",
		shownRecords(t, b, "audit"))
	send("nobody", "2")
	send("d7.cmd", "3", "reply-to=d7/done")
	device.Expect("d7/cmd|3|2||d7/done||[{x-timestamp-ms 1764636300123}]|false")

	must(t, trySettings(t, b, "events", "route.key=header:to"))
	send("customer-1", "4", "to=wrong", "to=order.new")
	expectDelivery("amq.topic|order.new|4||map[to:[wrong order.new] x-record-key:customer-1 x-timestamp-ms:1764636300123]")
	send("customer-1", "5", "to=d8.cmd")
	device.Expect("d8/cmd|5|2||||[{x-timestamp-ms 1764636300123} {to d8.cmd}]|false")
	send("order.paid", "6") // its routing key is empty

	must(t, errors.Join(trySettings(t, b, "events", "route.key=topic"), ch.QueueBind("billing", "events", "amq.topic", false, nil)))
	send("k", "7")
	expectDelivery("amq.topic|events|7||map[x-record-key:k x-timestamp-ms:1764636300123]")
	client.ExpectEmpty(t, ch, "billing")
	client.ExpectFetched(t, b, "events", 0, strings.Fields("1 2 3 4 5 6 7"))
}

// Kafka Streams and Connect pass a record's headers on, with the envelope that makes CC an array.
func TestACopiedCCRoutesNothing(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	routedTopic(t, b, "results", "amq.direct")
	for _, queue := range []string{"jobs", "payroll", "done"} {
		client.Declare(t, ch, queue, nil)
		must(t, ch.QueueBind(queue, queue, "amq.direct", false, nil))
	}
	headers := amqp.Table{"CC": []any{"payroll"}, "attempt": int32(1)}
	publishVia(t, client.DialAMQP(t, b), "amq.direct", "jobs", headers, 1, []string{"job"})
	must(t, b.Settle())
	job := client.FetchAll(t, b, "jobs")[0]
	must(t, trySettings(t, b, "results", "route.key=topic"))
	must(t, ch.QueueBind("done", "results", "amq.direct", false, nil))
	client.Produce(t, client.Kafka(t, b), &kgo.Record{Topic: "results", Key: job.Key, Value: []byte("result"), Headers: job.Headers})

	result := client.Get(t, ch, "done")
	client.ExpectFields(t, `result|amqp091.Table{"attempt":1, "x-record-key":"jobs"}`, string(result.Body), fmt.Sprintf("%#v", result.Headers))
	client.ExpectFields(t, "job", string(client.Get(t, ch, "payroll").Body))
	client.ExpectEmpty(t, ch, "payroll")
}

func TestARoutedBatchIsStoredOnceEverywhereOrNowhere(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	full := func(n int) amqp.Table { return amqp.Table{"x-max-length": n, "x-overflow": "reject-publish"} }
	client.Declare(t, ch, "events", full(4))
	client.Declare(t, ch, "small", full(3))
	client.Declare(t, ch, "large", nil)
	must(t, trySettings(t, b, "events", "route.exchange=shop"))
	expect := func(sequence int32, keys, answer, lengths string) {
		t.Helper()
		for _, node := range b.All() { // each further node gets a repeat
			if got := produceSequence(t, node, "events", sequence, strings.Fields(keys)...); !strings.Contains(got, answer) {
				t.Fatalf("the batch %.20q gets %q, want %q", keys, got, answer)
			}
		}
		client.ExpectFields(t, lengths, client.Ready(t, ch, "events"), client.Ready(t, ch, "small"), client.Ready(t, ch, "large"))
	}
	expect(0, "a b", "POLICY_VIOLATION: the route.exchange of topic 'events' cannot take the records: no exchange 'shop'", "0|0|0")
	must(t, ch.ExchangeDeclare("shop", "fanout", true, false, false, false, nil))
	must(t, errors.Join(ch.QueueBind("small", "", "shop", false, nil), ch.QueueBind("large", "", "shop", false, nil)))
	expect(0, "a b", "offset 0", "2|2|2")
	expect(2, "c d", "POLICY_VIOLATION: queue 'small'", "2|2|2")
	expect(2, "c "+strings.Repeat("k", 256), "INVALID_RECORD: record 1 of the batch has a routing key of 256 bytes", "2|2|2")
	expect(2, "c", "offset 2", "3|3|3")
	_, err := ch.QueuePurge("small", false)
	must(t, err)
	expect(3, "d e", "POLICY_VIOLATION: queue 'events'", "3|0|3")

	must(t, errors.Join(b.Kill(), b.Start()))
	ch = client.OpenChannel(t, client.DialAMQP(t, b))
	expect(0, "a b", "offset 0", "3|0|3")
	must(t, ch.ExchangeDelete("shop", false, false))
	expect(2, "c", "offset 2", "3|0|3")
	expect(3, "d", "no exchange 'shop'", "3|0|3")
	must(t, ch.ExchangeDeclare("shop", "fanout", true, false, true, false, nil))
	expect(3, "d", "internal exchange 'shop'", "3|0|3")
}

func TestARoutedRecordIsDelayedAndDeduplicatedLikeAMessage(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	must(t, ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, amqp.Table{"x-delayed-type": "fanout"}))
	routedTopic(t, b, "events", "later")
	client.Declare(t, ch, "jobs", amqp.Table{"x-message-deduplication": true})
	must(t, errors.Join(ch.QueueBind("jobs", "", "later", false, nil), ch.QueueBind("events", "", "later", false, nil)))
	job := func(id, delay string) *kgo.Record {
		return &kgo.Record{Topic: "events", Value: []byte(id), Headers: []kgo.RecordHeader{
			{Key: "message-id", Value: []byte(id)}, {Key: "x-delay", Value: []byte(delay)},
		}}
	}
	client.Produce(t, client.Kafka(t, b), job("now", "0"), job("now", "0"), job("late", "50"))
	client.ExpectFields(t, "now", string(client.Get(t, ch, "jobs").Body))
	client.AwaitAppended(t, b, "jobs", 2)
	late := client.Get(t, ch, "jobs")
	client.ExpectFields(t, "late|-50", string(late.Body), late.Headers["x-delay"])
	client.ExpectEmpty(t, ch, "jobs")
	must(t, b.Settle())
	client.ExpectFetched(t, b, "events", 0, []string{"now", "now", "late"})
}
