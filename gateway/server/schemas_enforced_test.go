package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/eclipse/paho.golang/paho"
	mqtt3 "github.com/eclipse/paho.mqtt.golang"
	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/polylog-broker/polylog/gateway/management/confluent"
	"github.com/polylog-broker/polylog/gateway/management/polylog"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const (
	fitting    = `{"n":1}`
	schemaWait = 30 * time.Second
)

// schema violation returns a body that names the way by which it is sent.
func misfit(way string) string { return `{"n":"` + way + `"}` }

// strictBroker has the queue "strict", whose bodies need a number n.
type strictBroker struct {
	registryBroker
	conn *amqp091.Connection
}

func launchStrict(t *testing.T, arguments amqp091.Table) *strictBroker {
	t.Parallel()
	b := &strictBroker{registryBroker: launchRegistry(t)}
	b.register(b.client("guest", ""), "strict-value", sr.Schema{Type: sr.TypeJSON, Schema: `{"type":"object","properties":{"n":{"type":"number"}}}`})
	var err error
	b.conn, err = amqp091.Dial("amqp://guest:guest@" + b.Addresses()["amqp"])
	b.must(err)
	t.Cleanup(func() { b.conn.Close() })
	arguments["x-schema-validation"] = "payload"
	b.declare("strict", arguments)
	return b
}

func (b *strictBroker) channel() *amqp091.Channel {
	ch, err := b.conn.Channel()
	b.must(err)
	return ch
}

func (b *strictBroker) declare(queue string, arguments amqp091.Table) {
	_, err := b.channel().QueueDeclare(queue, true, false, false, false, arguments)
	b.must(err)
}

func (b *strictBroker) confirmed(exchange, key string, m amqp091.Publishing) bool {
	ch := b.channel()
	b.must(ch.Confirm(false))
	confirm, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, m)
	b.must(err)
	return confirm.Wait()
}

func text(body string) amqp091.Publishing { return amqp091.Publishing{Body: []byte(body)} }

func (b *strictBroker) kafka(options ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(options, kgo.SeedBrokers(b.Addresses()["kafka"]))...)
	b.must(err)
	b.t.Cleanup(c.Close)
	return c
}

func (b *strictBroker) produce(r *kgo.Record) error {
	return b.kafka().ProduceSync(b.t.Context(), r).FirstErr()
}

func (b *strictBroker) mqtt5(connect *paho.Connect, received chan<- *paho.Publish) (*paho.Client, net.Conn) {
	conn, err := net.Dial("tcp", b.Addresses()["mqtt"])
	b.must(err)
	b.t.Cleanup(func() { conn.Close() })
	c := paho.NewClient(paho.ClientConfig{Conn: conn, PacketTimeout: schemaWait, OnPublishReceived: []func(paho.PublishReceived) (bool, error){
		func(r paho.PublishReceived) (bool, error) { received <- r.Packet; return true, nil },
	}})
	connect.CleanStart, connect.Properties = true, &paho.ConnectProperties{RequestProblemInfo: true}
	_, err = c.Connect(b.t.Context(), connect)
	b.must(err)
	return c, conn
}

// send10 sends a message to the queue by AMQP 1.0.
func (b *strictBroker) send10(mode amqp10.SenderSettleMode, body string) error {
	return b.sender10(mode).Send(b.t.Context(), amqp10.NewMessage([]byte(body)), nil)
}

func (b *strictBroker) sender10(mode amqp10.SenderSettleMode) *amqp10.Sender {
	ctx := b.t.Context()
	conn, err := amqp10.Dial(ctx, "amqp://guest:guest@"+b.Addresses()["amqp"], nil)
	b.must(err)
	b.t.Cleanup(func() { conn.Close() })
	session, err := conn.NewSession(ctx, nil)
	b.must(err)
	sender, err := session.NewSender(ctx, "/queues/strict", &amqp10.SenderOptions{SettlementMode: &mode})
	b.must(err)
	return sender
}

// messages waits until a topic has so many messages, and returns all that it has.
func (b *strictBroker) messages(name string, least int) []polylog.KeyedMessage {
	b.t.Helper()
	for until := time.Now().Add(schemaWait); ; time.Sleep(10 * time.Millisecond) {
		var found struct{ Messages []polylog.KeyedMessage }
		_, answer := b.call("http", "guest", "GET", "/api/polylog/topics/%2F/"+name+"/messages", "")
		if b.must(json.Unmarshal([]byte(answer), &found)); len(found.Messages) >= least {
			return found.Messages
		} else if time.Now().After(until) {
			b.t.Fatalf("%s has %s, want %d messages", name, answer, least)
		}
	}
}

func (b *strictBroker) wantBodies(name string, want ...string) {
	b.t.Helper()
	var got []string
	for _, m := range b.messages(name, len(want)) {
		got = append(got, m.Body)
	}
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		b.t.Errorf("%s has %q, want %q", name, got, want)
	}
}

func (b *strictBroker) wantReason(way string, reason any) {
	b.t.Helper()
	if !strings.Contains(fmt.Sprint(reason), "field n: got string") {
		b.t.Errorf("%s: the answer is %v", way, reason)
	}
}

func (b *strictBroker) invalid() (invalid confluent.Invalid) {
	b.must(json.Unmarshal([]byte(b.manage("GET", "schemas/invalid/strict", "")), &invalid))
	return invalid
}

func TestEveryPublisherIsRefused(t *testing.T) {
	b := launchStrict(t, amqp091.Table{})
	b.declare("lax", nil)
	for _, queue := range []string{"strict", "lax"} {
		b.must(b.channel().QueueBind(queue, "both", "amq.topic", false, nil))
	}
	b.manage("PUT", "polylog/topics/%2F/routed?setting=route.exchange=amq.topic", "")

	if b.confirmed("amq.topic", "both", text(misfit("confirm"))) {
		t.Error("AMQP has confirmed the message")
	}
	ch := b.channel()
	closed := ch.NotifyClose(make(chan *amqp091.Error, 1))
	b.must(ch.Publish("", "strict", false, false, text(misfit("plain"))))
	b.wantReason("AMQP without confirms", <-closed)
	ch = b.channel()
	b.must(errors.Join(ch.Tx(), ch.Publish("", "strict", false, false, text(fitting)), ch.Publish("", "strict", false, false, text(misfit("tx")))))
	b.wantReason("an AMQP transaction", ch.TxCommit())
	b.wantReason("AMQP 1.0", b.send10(amqp10.SenderSettleModeUnsettled, misfit("1.0")))

	for _, r := range []*kgo.Record{
		{Topic: "strict", Value: []byte(misfit("kafka"))},
		{Topic: "strict", Value: []byte("\x00\x00\x00\x00\x01" + misfit("prefix"))},
		{Topic: "strict", Value: []byte("\x00\x00\x00\x00\x09" + fitting)},
		{Topic: "strict", Value: []byte(fitting), Headers: []kgo.RecordHeader{{Key: topic.HeaderValueSchema, Value: []byte("x")}}},
		{Topic: "routed", Key: []byte("both"), Value: []byte(misfit("routed"))},
	} {
		if err := b.produce(r); !errors.Is(err, kerr.InvalidRecord) {
			t.Errorf("Kafka answers %q with %v", r.Value, err)
		}
	}
	device, _ := b.mqtt5(&paho.Connect{}, nil)
	for _, name := range []string{"strict", "both"} {
		answer, _ := device.Publish(t.Context(), &paho.Publish{Topic: name, QoS: 1, Retain: true, Payload: []byte(misfit("mqtt"))})
		if b.wantReason("MQTT 5", answer.Properties.ReasonString); answer.ReasonCode != 0x99 {
			t.Errorf("MQTT 5 has the code %#x", answer.ReasonCode)
		}
	}
	request, _ := json.Marshal(map[string]any{"routing_key": "strict", "properties": struct{}{}, "payload": misfit("http"), "payload_encoding": "string"})
	_, answer := b.call("http", "guest", "POST", "/api/exchanges/%2F/amq.default/publish", string(request))
	b.wantReason("HTTP", answer)

	b.must(b.produce(&kgo.Record{Topic: "strict", Key: []byte("tombstone")}))
	if !b.confirmed("", "strict", text(fitting)) {
		t.Error("AMQP has refused a message that fits")
	}
	b.wantBodies("strict", "", fitting)
	b.wantBodies("lax", misfit("confirm"), misfit("mqtt"))
	b.wantBodies("routed")
	if status, _ := b.call("http", "guest", "GET", "/api/polylog/retained/%2F/strict", ""); status != 404 {
		t.Errorf("the refused message is retained: %d", status)
	}
	for until := time.Now().Add(schemaWait); b.invalid().Refused != 12; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(until) {
			t.Fatalf("the node has seen %+v", b.invalid())
		}
	}
}

func TestMessagesWithoutAnAnswerAreDiverted(t *testing.T) {
	b := launchStrict(t, amqp091.Table{})
	old := mqtt3.NewClient(mqtt3.NewClientOptions().AddBroker("tcp://" + b.Addresses()["mqtt"]).SetProtocolVersion(4).SetAutoReconnect(false))
	await := func(token mqtt3.Token) {
		token.Wait()
		b.must(token.Error())
	}
	await(old.Connect())
	defer old.Disconnect(0)
	await(old.Publish("strict/1", 1, true, misfit("mqtt 3")))
	await(old.Publish("strict/1", 1, true, ""))

	_, conn := b.mqtt5(&paho.Connect{ClientID: "dying", WillMessage: &paho.WillMessage{Topic: "strict/2", Payload: []byte(misfit("will"))}}, nil)
	conn.Close()
	b.declare("dying", amqp091.Table{"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "strict"})
	b.confirmed("", "dying", text(misfit("dead")))
	ch := b.channel()
	b.must(ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, amqp091.Table{"x-delayed-type": "fanout"}))
	b.must(ch.QueueBind("strict", "", "later", false, nil))
	b.confirmed("later", "", amqp091.Publishing{Body: []byte(misfit("delayed")), Headers: amqp091.Table{"x-delay": 1}})

	b.must(b.send10(amqp10.SenderSettleModeSettled, misfit("settled")))

	b.wantBodies("strict-invalid", misfit("settled"), misfit("mqtt 3"), misfit("will"), misfit("dead"), misfit("delayed"))
	for _, m := range b.messages("strict-invalid", 5) {
		b.wantReason(m.Body, m.Properties["headers"])
	}
	b.wantBodies("strict")
	if status, _ := b.call("http", "guest", "GET", "/api/polylog/retained/%2F/strict%2F1", ""); status != 404 {
		t.Errorf("the diverted message is retained: %d", status)
	}
}

func TestAnAcknowledgedCopyIsDivertedEvenIfTheQueueRefuses(t *testing.T) {
	b := launchStrict(t, amqp091.Table{})
	b.manage("PUT", "policies/%2F/trial", `{"pattern":"^strict$","definition":{"schema-invalid":"refuse"}}`)
	b.must(b.channel().QueueBind("strict", "devices.*", "amq.topic", false, nil))
	device, _ := b.mqtt5(&paho.Connect{}, nil)
	_, err := device.Publish(t.Context(), &paho.Publish{Topic: "devices/1", QoS: 2, Payload: []byte(misfit("copy"))})
	b.must(err)
	b.wantBodies("strict-invalid", misfit("copy"))
	b.wantBodies("strict")
}

func TestARefusedSettledMessageEndsItsLink(t *testing.T) {
	b := launchStrict(t, amqp091.Table{})
	b.manage("PUT", "policies/%2F/trial", `{"pattern":"^strict$","definition":{"schema-invalid":"refuse"}}`)
	sender := b.sender10(amqp10.SenderSettleModeSettled)
	err := sender.Send(t.Context(), amqp10.NewMessage([]byte(misfit("settled"))), nil)
	seed.Await(t, "the link is detached", func() bool {
		if err == nil {
			err = sender.Send(t.Context(), amqp10.NewMessage([]byte(fitting)), nil)
		}
		return err != nil
	})
	b.wantReason("a settled message", err)
}

func TestCountAndDivertAreChosenByPolicyOrSetting(t *testing.T) {
	b := launchStrict(t, amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "letters"})
	b.declare("letters", nil)
	b.manage("PUT", "policies/%2F/trial", `{"pattern":"^strict$","definition":{"schema-invalid":"count"}}`)
	if !b.confirmed("", "strict", text(misfit("counted"))) {
		t.Error("the counted message was refused")
	}
	b.must(b.produce(&kgo.Record{Topic: "strict", Value: []byte(misfit("counted too"))}))
	b.wantBodies("strict", misfit("counted"), misfit("counted too"))
	m, _, err := b.channel().Get("strict", false)
	b.must(errors.Join(err, m.Reject(false)))
	b.wantBodies("letters", misfit("counted"))

	b.manage("PUT", "policies/%2F/trial", `{"pattern":"^strict$","definition":{"schema-invalid":"divert:aside"}}`)
	if answer := b.manage("POST", "polylog/topics/%2F/letters/redrive", ""); !strings.Contains(answer, `"invalid":1`) {
		t.Errorf("the redrive answers %s", answer)
	}
	if !b.confirmed("", "strict", text(misfit("diverted"))) {
		t.Error("the diverted message was refused")
	}
	if err := b.produce(&kgo.Record{Topic: "strict", Value: []byte(misfit("batch"))}); !errors.Is(err, kerr.InvalidRecord) {
		t.Errorf("Kafka answers %v", err)
	}
	b.wantBodies("aside", misfit("diverted"))
	b.wantBodies("strict", misfit("counted too"))
	if got := b.invalid(); got.Counted != 2 || got.Diverted != 1 || got.Refused != 1 {
		t.Errorf("the node has seen %+v", got)
	}

	b.manage("PUT", "users/app", `{"password":"app","tags":"management"}`)
	b.manage("PUT", "permissions/%2F/app", `{"configure":"^strict","write":"amq.default","read":"^strict"}`)
	for target, want := range map[string]int{"letters": 401, "strict-aside": 200} {
		if status, answer := b.call("http", "app", "PATCH", "/api/polylog/topics/%2F/strict?setting=schema.invalid=divert:"+target, ""); status != want {
			t.Errorf("diverting to %s: %d %s", target, status, answer)
		}
	}
	if status, answer := b.call("http", "app", "PUT", "/api/queues/%2F/strict-2", `{"arguments":{"x-schema-invalid":"divert:letters"}}`); status != 401 {
		t.Errorf("a declaration diverts to another's queue: %d %s", status, answer)
	}
	b.manage("PUT", "permissions/%2F/app", `{"configure":".*","write":".*","read":"-invalid$"}`)
	if status, answer := b.call("http", "app", "PATCH", "/api/polylog/topics/%2F/letters?setting=schema.validation=id", ""); status != 401 {
		t.Errorf("a user who cannot read the queue gives it a schema: %d %s", status, answer)
	}
}

func TestATopicCannotDivertToItself(t *testing.T) {
	b := launchStrict(t, amqp091.Table{})
	for _, request := range [][3]string{
		{"PATCH", "polylog/topics/%2F/strict?setting=schema.invalid=divert:strict", ""},
		{"PUT", "polylog/topics/%2F/events?setting=schema.invalid=divert:events", ""},
		{"PUT", "queues/%2F/jobs", `{"arguments":{"x-schema-invalid":"divert:jobs"}}`},
	} {
		status, answer := b.call("http", "guest", request[0], "/api/"+request[1], request[2])
		if status != 400 || !strings.Contains(answer, "cannot divert to itself") {
			t.Errorf("%s: %d %s", request, status, answer)
		}
	}
}

func TestOnlyAReaderChangesSchemaSettings(t *testing.T) {
	b := launchStrict(t, amqp091.Table{})
	b.manage("PUT", "policies/%2F/held", `{"pattern":"^held","definition":{"schema-validation":"id"}}`)
	b.declare("held", nil)
	b.manage("PATCH", "polylog/topics/%2F/held?setting=schema.invalid=refuse", "")
	b.manage("PUT", "users/app", `{"password":"app","tags":"management"}`)
	call := func(method, path, body string, isAllowed bool) {
		t.Helper()
		if status, answer := b.call("http", "app", method, "/api/"+path, body); isAllowed && status/100 != 2 || !isAllowed && status != 401 {
			t.Errorf("%s %s: %d %s", method, path, status, answer)
		}
	}
	for _, read := range []string{"-invalid$", ".*"} {
		b.manage("PUT", "permissions/%2F/app", `{"configure":".*","write":".*","read":"`+read+`"}`)
		isReader := read == ".*"
		call("PATCH", "polylog/topics/%2F/held?setting=max.message.bytes=5000", "", true)
		for _, change := range []string{
			"strict?setting=schema.subject=nothing", "strict?setting=confluent.key.schema.validation=true",
			"held?setting=schema.subject=nothing", "held?reset=schema.invalid",
		} {
			call("PATCH", "polylog/topics/%2F/"+change, "", isReader)
		}
		call("PUT", "polylog/topics/%2F/held-topic?setting=schema.subject=nothing", "", isReader)
		call("PUT", "queues/%2F/held-queue", `{"arguments":{"x-schema-subject":"nothing"}}`, isReader)
	}
}

func TestATopicCannotBorrowADeniedSubject(t *testing.T) {
	b := launchStrict(t, amqp091.Table{})
	b.manage("PUT", "users/app", `{"password":"app","tags":"management"}`)
	b.manage("PUT", "permissions/%2F/app", `{"configure":".*","write":".*","read":".*"}`)
	admin := kadm.NewClient(b.kafkaClient("kafka", kgo.SASL(plain.Auth{User: "guest", Pass: "guest"}.AsMechanism())))
	denial := kadm.NewACLs().Deny("User:app").DenyHosts("*").Topics("strict").ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpAll)
	created, err := admin.CreateACLs(t.Context(), denial)
	b.must(err)
	b.must(created[0].Err)
	for subject, want := range map[string]int{"strict-value": 401, "open-value": 201} {
		if status, answer := b.call("http", "app", "PUT", "/api/queues/%2F/by-"+subject, `{"arguments":{"x-schema-subject":"`+subject+`"}}`); status != want {
			t.Errorf("choosing %s: %d %s", subject, status, answer)
		}
	}
}

func TestOnlyKafkaConsumersGetTheStamp(t *testing.T) {
	b := launchStrict(t, amqp091.Table{"x-schema-stamp": true, "x-ack-policy": "retain"})
	received := make(chan *paho.Publish, 3)
	device, _ := b.mqtt5(&paho.Connect{}, received)
	_, err := device.Subscribe(t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: "strict/#", QoS: 1}}})
	b.must(err)
	b.must(b.channel().QueueBind("strict", "key", "amq.direct", false, nil))
	b.confirmed("", "strict", text(fitting))
	b.confirmed("amq.direct", "key", amqp091.Publishing{Body: []byte(fitting), ContentType: "json", Headers: amqp091.Table{"x-record-key": "k"}})
	_, err = device.Publish(t.Context(), &paho.Publish{Topic: "strict/1", QoS: 1, Payload: []byte(fitting), Properties: &paho.PublishProperties{ContentType: "json"}})
	b.must(err)

	ctx, cancel := context.WithTimeout(t.Context(), schemaWait)
	defer cancel()
	consumer, ch := b.kafka(kgo.ConsumeTopics("strict")), b.channel()
	for i, wantType := range []string{"", "json", "json"} {
		fetched := consumer.PollRecords(ctx, 1)
		b.must(fetched.Err())
		headers := fetched.Records()[0].Headers
		if last := headers[len(headers)-1]; last.Key != topic.HeaderValueSchema || len(last.Value) != 17 {
			t.Errorf("record %d has the headers %q", i, headers)
		}
		m, _, err := ch.Get("strict", true)
		b.must(err)
		if _, isShown := m.Headers[topic.HeaderValueSchema]; isShown || m.ContentType != wantType || i == 0 && m.Headers != nil || i == 1 && m.RoutingKey != "key" {
			t.Errorf("AMQP gets message %d as %+v", i, m)
		}
		if p := <-received; p.Properties.ContentType != wantType || len(p.Properties.User) > 0 {
			t.Errorf("MQTT gets message %d with %+v", i, p.Properties)
		}
	}
}

func TestRecordsAreShownByTheirSchema(t *testing.T) {
	b := launchStrict(t, amqp091.Table{})
	c := b.client("guest", "")
	money := b.register(c, "money", moneyProto)
	count := b.register(c, "counts", sr.Schema{Schema: `{"type":"record","name":"C","fields":[{"name":"n","type":"int"}]}`})
	b.declare("mixed", nil)
	b.must(b.produce(&kgo.Record{Topic: "mixed", Key: []byte{0, 0, 0, 0, byte(count.ID), 6}, Value: []byte{0, 0, 0, 0, byte(money.ID), 0, 8, 5}}))
	if m := b.messages("mixed", 1)[0]; m.KeyDecoded == nil || m.Decoded == nil || m.KeyDecoded.JSON != `{"n":3}` || m.Decoded.JSON != `{"cents":"5"}` {
		t.Errorf("the record is shown as %+v and %+v", m.KeyDecoded, m.Decoded)
	}
}

func TestWhoClaimsTheDivertTopicsNameReadsNothing(t *testing.T) {
	b := launchStrict(t, amqp091.Table{})
	b.manage("PUT", "users/ann", `{"password":"ann","tags":""}`)
	b.manage("PUT", "permissions/%2F/ann", `{"configure":"","write":"","read":"-"}`)
	b.declare("strict-invalid", amqp091.Table{"x-dead-letter-exchange": "amq.fanout"})
	strict, err := b.views.topics.Find("/", "strict")
	b.must(err)
	if why := b.whyNoDiversion(strict); !strings.Contains(why, "dead-letter exchange") {
		t.Errorf("a target that passes messages on is reported with %q", why)
	}
	b.manage("DELETE", "queues/%2F/strict-invalid", "")
	b.declare("strict-invalid", nil)
	b.must(b.send10(amqp10.SenderSettleModeSettled, misfit("settled")))
	b.wantBodies("strict-invalid", misfit("settled"))
	b.manage("DELETE", "polylog/topics/%2F/strict", "")
	p := b.views.logins.Table().Principal(access.Identity{Name: "ann"}, "/", "")
	if p.May(access.Read, access.FindQueue(b.views.topics, "/", "strict-invalid")) {
		t.Error("the topic's deletion has opened its diverted messages")
	}
}
