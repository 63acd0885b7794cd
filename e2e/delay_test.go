package e2e

import (
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestDelayedMessagesArriveOnceAndNeverEarlyAcrossKills(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	const n = 10_000
	b := harness.Start(t, harness.Options{})
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	client.DeclareDelayed(t, ch, "q")
	must(t, ch.Confirm(false))
	confirms, start := ch.NotifyPublish(make(chan amqp.Confirmation, n)), time.Now().UnixMilli()+2000
	due := func(i int) int64 { return start + int64(i%1000) }
	for i := range n {
		headers := amqp.Table{"x-delay": max(1, due(i)-time.Now().UnixMilli())}
		must(t, ch.Publish("later", "q", false, false, amqp.Publishing{Headers: headers, Body: []byte(strconv.Itoa(i))}))
	}
	for i := range n {
		if !(<-confirms).Ack {
			t.Fatalf("message %d was not confirmed", i)
		}
	}
	for _, released := range []int64{n / 10, n} {
		must(t, b.Kill())
		must(t, b.Start())
		client.AwaitAppended(t, b, "q", released)
	}
	var seen [n]bool
	for _, r := range client.FetchAll(t, b, "q") {
		i, err := strconv.Atoi(string(r.Value))
		must(t, err)
		if seen[i] || r.Timestamp.UnixMilli() < due(i) {
			t.Fatalf("message %d, due at %d, arrived at %d; again: %v", i, due(i), r.Timestamp.UnixMilli(), seen[i])
		}
		seen[i] = true
	}
}

func TestDelayedExchangeRoutesLikeRabbitMQs(t *testing.T) {
	t.Parallel()
	harness.SimulateCluster(t)
	conn := client.DialAMQP(t, harness.Start(t, harness.Options{}))
	ch := client.OpenChannel(t, conn)
	client.DeclareDelayed(t, ch, "q", "blind")
	client.Declare(t, ch, "prompt", nil)
	must(t, ch.ExchangeBind("later", "", "amq.fanout", false, nil))
	must(t, ch.QueueBind("prompt", "", "amq.fanout", false, nil))
	returns := ch.NotifyReturn(make(chan amqp.Return, 16))
	ds, err := ch.Consume("q", "", true, false, false, false, nil)
	must(t, err)

	must(t, ch.Publish("amq.fanout", "q", true, false, amqp.Publishing{Headers: amqp.Table{"x-delay": 3_600_000}}))
	if d := client.Get(t, ch, "prompt"); d.Headers["x-delay"] != int32(3_600_000) {
		t.Errorf("an ordinary exchange delivers the headers %v", d.Headers)
	}
	for _, c := range []struct{ sent, got any }{
		{int32(30), int32(-30)}, {int64(30), int64(-30)}, {"30", int32(-30)}, {29.5, int32(-30)},
		{int32(0), int32(0)}, {int32(-5), int32(-5)}, {"soon", "soon"}, {nil, nil},
	} {
		headers := amqp.Table{"x-delay": c.sent, "BCC": []any{"blind"}}
		must(t, ch.Publish("later", "q", true, false, amqp.Publishing{Headers: headers, MessageId: "id", Body: []byte("b")}))
		for _, d := range []amqp.Delivery{client.Next(t, ds), client.Get(t, ch, "blind")} {
			if d.Headers["x-delay"] != c.got || len(d.Headers) != 1 || d.Exchange+d.RoutingKey+d.MessageId+string(d.Body) != "laterqidb" {
				t.Errorf("x-delay %#v: got %+v", c.sent, d)
			}
		}
	}
	must(t, ch.Tx())
	must(t, ch.Publish("amq.fanout", "q", true, false, amqp.Publishing{Headers: amqp.Table{"x-delay": 1}}))
	must(t, ch.TxCommit())
	if d := client.Next(t, ds); d.Exchange != "amq.fanout" || client.Ready(t, ch, "prompt") != 1 || len(returns) > 0 {
		t.Errorf("through another exchange: got %+v and %d returns", d, len(returns))
	}

	for name, kind := range map[string]any{"later": "topic", "a": nil, "b": "x-delayed-message", "c": "nonsense", "d": 1} {
		err := client.OpenChannel(t, conn).ExchangeDeclare(name, "x-delayed-message", true, false, false, false, amqp.Table{"x-delayed-type": kind})
		if e, ok := errors.AsType[*amqp.Error](err); !ok || e.Code != amqp.PreconditionFailed {
			t.Errorf("x-delayed-type %v: got %v, want 406", kind, err)
		}
	}
}

func TestKafkaProducerDelaysByHeader(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := harness.Start(t, harness.Options{})
	c := client.Kafka(t, b, kgo.ProducerBatchCompression(kgo.GzipCompression()))
	client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, b)), "queue", nil)
	client.CreateTopic(t, b, "plain", 1)
	_, err := kadm.NewClient(c).CreateTopic(t.Context(), 1, 1, map[string]*string{"delay.enable": new("true")}, "enabled")
	must(t, err)
	for topic, want := range map[string]string{
		"queue": "[b:0 d:x c:-1000]", "enabled": "[b:0 d:x c:-1000]", "plain": "[a:3600000 b:0 d:x c:1000]",
	} {
		rec := func(key, delay string) *kgo.Record {
			headers := []kgo.RecordHeader{{Key: "x-delay", Value: []byte(delay)}, {Key: "compressible", Value: make([]byte, 1000)}}
			return &kgo.Record{Topic: topic, Key: []byte(key), Headers: headers}
		}
		due := time.Now().Add(time.Second)
		client.Produce(t, c, rec("a", "3600000"), rec("b", "0"))
		client.Produce(t, c, rec("d", "x"), rec("c", "1000"))
		client.AwaitAppended(t, b, topic, 3)
		var got []string
		for _, r := range client.FetchAll(t, b, topic) {
			got = append(got, fmt.Sprintf("%s:%s", r.Key, r.Headers[0].Value))
			if r.Value != nil || r.Headers[0].Value[0] == '-' && r.Timestamp.Before(due) {
				t.Errorf("topic %s has %+v, due at %v", topic, r, due)
			}
		}
		if fmt.Sprint(got) != want {
			t.Errorf("topic %s has %v, want %s", topic, got, want)
		}
	}
}
