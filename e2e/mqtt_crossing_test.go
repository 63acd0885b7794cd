package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/paho"
	paho3 "github.com/eclipse/paho.mqtt.golang"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

func TestMQTTPublishReachesAllThreeProtocols(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	ch, c := client.OpenChannel(t, client.DialAMQP(t, b)), client.DialPaho(t, b, "#")
	for _, queue := range []string{"bound", "sensors"} {
		client.Declare(t, ch, queue, nil)
		must(t, ch.QueueBind(queue, "sensors.*.temp", "amq.topic", false, nil))
	}
	c.Send(&paho.Publish{Topic: "sensors/1.2/temp", Payload: []byte("21"), QoS: 2, Retain: true, Properties: &paho.PublishProperties{
		ContentType: "text/plain", ResponseTopic: "r/1", CorrelationData: []byte("c"),
		PayloadFormat: new(byte(1)), MessageExpiry: new(uint32(3600)),
		User: paho.UserProperties{{Key: "a", Value: "1"}, {Key: "CC", Value: "x"}, {Key: "a", Value: "2"}},
	}})
	c.Expect("sensors/1.2/temp|21|2|text/plain|r/1|c|[{a 1} {CC x} {a 2}]|true")
	c.Send(&paho.Publish{Topic: "bound"})
	c.Expect("bound||0||||[]|false") // and not the copy before it in that queue
	must(t, b.Settle())

	rs := client.FetchAll(t, b, "sensors")
	client.ExpectFields(t, "1|sensors/1.2/temp|21|[{_mqtt Li-QHA} {a 1} {CC x} {a 2} {content-type text/plain} {reply-to r/1} {correlation-id c}]",
		len(rs), string(rs[0].Key), string(rs[0].Value), fmt.Sprintf("%s", rs[0].Headers))

	for _, want := range [][2]string{
		{"sensors", "amq.topic|sensors.1/2.temp|21|2|text/plain|r/1|c||map[CC:x a:[1 2] x-partition:0 x-record-key:sensors/1.2/temp]"},
		{"bound", "amq.topic|sensors.1/2.temp|21|2|text/plain|r/1|c|3600000|map[a:2]"},
		{"bound", "|bound||1|||||map[x-partition:0 x-record-key:bound]"},
	} {
		d := client.Get(t, ch, want[0])
		delete(d.Headers, "x-timestamp-ms")
		client.ExpectFields(t, want[1], d.Exchange, d.RoutingKey, string(d.Body), d.DeliveryMode,
			d.ContentType, d.ReplyTo, d.CorrelationId, d.Expiration, d.Headers)
	}
}

func TestKafkaAndAMQPReachMQTTSubscribers(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	ch, c := client.OpenChannel(t, client.DialAMQP(t, b)), client.DialPaho(t, b, "cmd/#")
	returns := ch.NotifyReturn(make(chan amqp.Return, 10))
	replies, err := ch.QueueDeclare("", false, false, true, false, nil)
	must(t, err)

	client.Declare(t, ch, "cmd", nil)
	member := client.DialPaho(t, b, "$share/g/cmd/direct")

	must(t, ch.Publish("amq.topic", "cmd.1/2", true, false, amqp.Publishing{
		Body: []byte("ask"), ContentType: "text/plain", ContentEncoding: "e", CorrelationId: "c", ReplyTo: replies.Name,
		MessageId: "m", Type: "t", AppId: "a", Expiration: "3600000", Priority: 1, DeliveryMode: 2, UserId: "guest",
		Timestamp: time.Now(), Headers: amqp.Table{"n": int32(7)},
	}))
	c.Expect("cmd/1.2|ask|2|text/plain|" + replies.Name + "|c|[{n 7} {content-encoding e} {message-id m} {type t} {app-id a}]|true")
	c.Send(&paho.Publish{Topic: replies.Name, Payload: []byte("answer"), QoS: 1})
	client.ExpectFields(t, "answer", string(client.Get(t, ch, replies.Name).Body))

	direct, err := ch.Consume("amq.rabbitmq.reply-to", "", true, false, false, false, nil)
	must(t, err)
	late := client.DialPaho(t, b, "cmd/+")
	must(t, ch.Publish("amq.topic", "cmd.direct", true, false, amqp.Publishing{ReplyTo: "amq.rabbitmq.reply-to"}))
	for _, responder := range []*client.Paho{c, member, late} {
		request := client.Arrival(t, responder.Messages)
		responder.Send(&paho.Publish{Topic: request.Properties.ResponseTopic, Payload: []byte(request.Topic), QoS: 1})
		client.ExpectFields(t, "cmd/direct", string(client.Next(t, direct).Body))
	}
	client.ExpectEmpty(t, ch, "cmd") // subscribers feed no queue that is not bound

	must(t, ch.Publish("amq.topic", "nobody.listens", true, false, amqp.Publishing{}))
	client.ExpectFields(t, "nobody.listens", client.Arrival(t, returns).RoutingKey)
	must(t, ch.Publish("", "cmd", true, false, amqp.Publishing{Body: []byte("to the queue")}))
	c.Expect("cmd|to the queue|2||||[]|false")

	client.Produce(t, client.Kafka(t, b), &kgo.Record{Topic: "cmd", Key: []byte("42"), Value: []byte("go"), Headers: []kgo.RecordHeader{
		{Key: "content-type", Value: []byte("text/plain")}, {Key: "reply-to", Value: []byte("no/+")},
		{Key: "correlation-id", Value: []byte{0xff}}, {Key: "binary", Value: []byte{0xff}}, {Key: "null"},
	}}, &kgo.Record{Topic: "cmd", Key: []byte("cmd/43")})
	c.Expect("cmd/42|go|2|text/plain||\xff|[{reply-to no/+} {null }]|false")
	c.Expect("cmd/43||2||||[]|false")
}

func TestOfflineMQTT3ClientGetsAnAMQPCommandAfterARestart(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	complete := func(token paho3.Token) {
		t.Helper()
		client.Arrival(t, token.Done())
		must(t, token.Error())
	}
	messages := make(chan paho3.Message, 10)
	connect := func() paho3.Client {
		c := paho3.NewClient(paho3.NewClientOptions().AddBroker(b.MQTT).SetClientID("42").
			SetUsername("guest").SetPassword("guest").SetCleanSession(false).SetAutoReconnect(false).
			SetDefaultPublishHandler(func(_ paho3.Client, m paho3.Message) { messages <- m }))
		complete(c.Connect())
		return c
	}
	complete(connect().Subscribe("cmd/42", 1, nil))
	must(t, b.Restart())

	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	must(t, ch.Confirm(false))
	confirm, err := ch.PublishWithDeferredConfirm("amq.topic", "cmd.42", false, false, amqp.Publishing{Body: []byte("reboot")})
	must(t, err)
	client.Arrival(t, confirm.Done())
	defer connect().Disconnect(0)
	m := client.Arrival(t, messages)
	client.ExpectFields(t, "cmd/42|reboot|1", m.Topic(), string(m.Payload()), m.Qos())
}
