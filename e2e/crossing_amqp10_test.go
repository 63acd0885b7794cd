package e2e

import (
	"context"
	"encoding/base64"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/message/mappingcases"
)

// crosser is a session of AMQP 1.0.
type crosser struct {
	*amqp10.Session
	t   *testing.T
	ctx context.Context
}

func newCrosser(t *testing.T, b *harness.Broker) crosser {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	conn, err := amqp10.Dial(ctx, "amqp://"+b.AMQP, &amqp10.ConnOptions{SASLType: amqp10.SASLTypeAnonymous()})
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	s, err := conn.NewSession(ctx, nil)
	must(t, err)
	return crosser{s, t, ctx}
}

func (c crosser) send(address string, m *amqp10.Message) {
	c.t.Helper()
	l, err := c.NewSender(c.ctx, address, nil)
	must(c.t, err)
	must(c.t, l.Send(c.ctx, m, nil))
}

func (c crosser) receiver(queue string) *amqp10.Receiver {
	c.t.Helper()
	l, err := c.NewReceiver(c.ctx, "/queues/"+queue, &amqp10.ReceiverOptions{Credit: 100})
	must(c.t, err)
	return l
}

// next returns a receiver's next message, which it has accepted.
func (c crosser) next(l *amqp10.Receiver) *amqp10.Message {
	c.t.Helper()
	m, err := l.Receive(c.ctx, nil)
	must(c.t, err)
	must(c.t, l.AcceptMessage(c.ctx, m))
	return m
}

// crossingOrder returns a message with much that only AMQP 1.0 can say.
func crossingOrder() *amqp10.Message {
	return &amqp10.Message{
		Header: &amqp10.MessageHeader{Durable: true, Priority: 4},
		Properties: &amqp10.MessageProperties{
			MessageID: uint64(7), Subject: new("tea"), ContentType: new("text/plain"), GroupID: new("ann"), GroupSequence: new(uint32(2)),
		},
		ApplicationProperties: map[string]any{"count": uint64(3)},
		Footer:                amqp10.Annotations{"x-sum": int64(1)},
	}
}

func sameBareMessage(t *testing.T, got, want *amqp10.Message) {
	t.Helper()
	bare := func(m *amqp10.Message) []any {
		return []any{*m.Properties, m.ApplicationProperties, m.Data, m.Value, m.Footer}
	}
	if !reflect.DeepEqual(bare(got), bare(want)) {
		t.Errorf("got %v, want %v", bare(got), bare(want))
	}
}

// TestWhatAMQP10SendsComesOutByEachProtocol is the row of AMQP 1.0 in the table of protocols.
func TestWhatAMQP10SendsComesOutByEachProtocol(t *testing.T) {
	t.Parallel()
	harness.SimulateCluster(t)
	b := harness.Start(t, harness.Options{})
	ch, c, device := client.OpenChannel(t, client.DialAMQP(t, b)), newCrosser(t, b), client.DialPaho(t, b, "shop/#")
	for _, queue := range []string{"new", "old", "log"} {
		client.Declare(t, ch, queue, nil)
		must(t, ch.QueueBind(queue, "shop.*", "amq.topic", false, nil))
	}
	l := c.receiver("new")
	for i, k := range []struct {
		value      any
		data       [][]byte
		want, kind string
	}{
		{value: `{"tea":"grün"}`, want: `{"tea":"grün"}`},
		{value: []byte{0xff, 0}, want: "\xff\x00"},
		{data: [][]byte{[]byte("t"), []byte("ea")}, want: "tea"},
		{value: int32(7), want: "\x00\x53\x77\x54\x07", kind: "amqp-1.0"},
	} {
		sent := crossingOrder()
		sent.Value, sent.Data = k.value, k.data
		c.send("/exchanges/amq.topic/shop.north", sent)
		sameBareMessage(t, c.next(l), sent)

		d := client.Get(t, ch, "old")
		got := fmt.Sprintf("%q %s %s %s %d %s", d.Body, d.Type, d.MessageId, d.ContentType, d.DeliveryMode, spell(d.Headers))
		if want := fmt.Sprintf(`%q %s 7 text/plain 2 {"count":int64 3 "x-record-key":string "ann"}`, k.want, k.kind); got != want {
			t.Errorf("0-9-1 gets %s, want %s", got, want)
		}
		r := client.FetchAll(t, b, "log")[i]
		hasCount := slices.ContainsFunc(r.Headers, func(h kgo.RecordHeader) bool { return h.Key == "count" && string(h.Value) == "3" })
		if string(r.Value) != k.want || string(r.Key) != "ann" || !hasCount {
			t.Errorf("Kafka gets %q with the key %q and %q", r.Value, r.Key, r.Headers)
		}
		m := client.Arrival(t, device.Messages)
		if user := m.Properties.User; m.Topic != "shop/north" || string(m.Payload) != k.want || user.Get("count") != "3" || user.Get(message.SectionsHeader) != "" {
			t.Errorf("MQTT gets %q on %s with %v", m.Payload, m.Topic, user)
		}
	}
}

// TestWhatEachProtocolSendsComesOutByAMQP10 is the column of AMQP 1.0.
func TestWhatEachProtocolSendsComesOutByAMQP10(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	ch, c, k := client.OpenChannel(t, client.DialAMQP(t, b)), newCrosser(t, b), client.Kafka(t, b)
	client.Declare(t, ch, mappingcases.Topic, nil)
	l := c.receiver(mappingcases.Topic)
	for _, row := range mappingcases.FromAMQP() {
		if !row.OnlyRaw && row.In.Exchange == "" {
			must(t, ch.Publish("", row.In.RoutingKey, false, false, publishing(t, row.In)))
			sameInAMQP10(t, "0-9-1, "+row.Name, c.next(l), row.In)
		}
	}
	for _, row := range mappingcases.FromKafka() {
		if row.Retained {
			continue
		}
		r := &kgo.Record{Topic: mappingcases.Topic, Key: row.In.Key, Value: row.In.Value, Timestamp: time.UnixMilli(row.In.Time)}
		for _, h := range row.In.Headers {
			r.Headers = append(r.Headers, kgo.RecordHeader{Key: h.Key, Value: h.Value})
		}
		client.Produce(t, k, r)
		sameInAMQP10(t, "Kafka, "+row.Name, c.next(l), row.AMQP)
	}
	client.DialPaho(t, b, "none").Send(&paho.Publish{
		Topic: mappingcases.Topic + "/7", QoS: 1, Payload: []byte("tea"),
		Properties: &paho.PublishProperties{ContentType: "text/plain", User: paho.UserProperties{{Key: "shop", Value: "north"}}},
	})
	m := c.next(l)
	got := fmt.Sprintln(string(m.GetData()), m.Header.Durable, *m.Properties.ContentType, m.ApplicationProperties, m.Annotations["x-record-key"])
	if got != "tea true text/plain map[shop:north] orders/7\n" {
		t.Errorf("from MQTT: %s", got)
	}
}

// sameInAMQP10 compares a message with what a consumer of 0-9-1 gets: the body, the route, and all
// that is text in both.
func sameInAMQP10(t *testing.T, name string, m *amqp10.Message, want mappingcases.AMQP) {
	t.Helper()
	same := func(what string, got any, want string) {
		t.Helper()
		if want != "" && want == strings.ToValidUTF8(want, "") && got != want {
			t.Errorf("%s: %s is %q, want %q", name, what, got, want)
		}
	}
	if string(m.GetData()) != want.Body {
		t.Errorf("%s: the body is %q, want %q", name, m.GetData(), want.Body)
	}
	p := publishing(t, want)
	same("the routing key", m.Annotations["x-routing-key"], want.RoutingKey)
	same("the type", m.Annotations["x-basic-type"], p.Type)
	if m.Properties == nil {
		m.Properties = new(amqp10.MessageProperties)
	}
	same("the message-id", m.Properties.MessageID, p.MessageId)
	correlation := m.Properties.CorrelationID
	if id, isBinary := correlation.([]byte); isBinary {
		correlation = "urn:binary:" + base64.RawURLEncoding.EncodeToString(id)
	}
	same("the correlation-id", correlation, p.CorrelationId)
	same("the user-id", string(m.Properties.UserID), p.UserId)
	for header, value := range p.Headers {
		switch text, _ := value.(string); {
		case header == message.HeaderExchange, header == message.HeaderRoutingKey: // the broker's replace them
		case strings.HasPrefix(header, "x-"):
			same(header, m.Annotations[header], text)
		default:
			same(header, m.ApplicationProperties[header], text)
		}
	}
}

func TestAMQP10KeepsItsBytesWhenDelayedParkedAndRedriven(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	ch, c := client.OpenChannel(t, client.DialAMQP(t, b)), newCrosser(t, b)
	client.DeclareDelayed(t, ch)
	client.Declare(t, ch, "jobs", amqp.Table{
		"x-queue-type": "quorum", "x-overflow": "reject-publish", "x-dead-letter-strategy": "at-least-once",
		"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead",
	})
	must(t, ch.QueueBind("jobs", "jobs", "later", false, nil))
	sent := crossingOrder()
	sent.Value, sent.Annotations = "tea", amqp10.Annotations{"x-delay": int64(1), "x-opt-kind": uint16(5)}
	c.send("/exchanges/later/jobs", sent)
	l := c.receiver("jobs")
	m, err := l.Receive(c.ctx, nil)
	must(t, err)
	sameBareMessage(t, m, sent)
	must(t, l.RejectMessage(c.ctx, m, nil))
	admin.AwaitMetric(t, "polylog_queue_parked_messages", 1, b)
	client.Declare(t, ch, "dead", nil)
	client.AwaitReady(t, ch, "dead", 1)
	queueSays(t, b, "redrive dead", 0, "moved 1")
	m = c.next(l)
	sameBareMessage(t, m, sent)
	if a := m.Annotations; a["x-delay"] != int64(-1) || a["x-opt-kind"] != uint16(5) || a["x-first-death-queue"] != "jobs" {
		t.Errorf("the annotations are %v", a)
	}
}

func TestOnlyAMQP10SetsTheSectionsOfAMessage(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	ch, c := client.OpenChannel(t, client.DialAMQP(t, b)), newCrosser(t, b)
	client.Declare(t, ch, "q", nil)
	c.send("/queues/q", &amqp10.Message{Properties: &amqp10.MessageProperties{Subject: new("tea")}, Value: "tea"})
	headers := client.FetchAll(t, b, "q")[0].Headers
	if len(headers) != 2 || headers[1].Key != message.SectionsHeader {
		t.Fatalf("the headers are %q", headers)
	}
	sections := headers[1]
	must(t, ch.Publish("", "q", false, false, amqp.Publishing{Headers: amqp.Table{sections.Key: sections.Value}, Body: []byte("tea")}))
	client.Produce(t, client.Kafka(t, b), &kgo.Record{Topic: "q", Value: []byte("tea"), Headers: headers[1:]})
	l := c.receiver("q")
	for i := range 3 {
		if m := c.next(l); (m.Value == "tea") != (i == 0) {
			t.Errorf("message %d has the value %v and the data %q", i, m.Value, m.Data)
		}
	}
}
