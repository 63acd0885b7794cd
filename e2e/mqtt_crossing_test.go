package e2e

import (
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
	paho3 "github.com/eclipse/paho.mqtt.golang"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// pahoClient is a client of MQTT 5.
type pahoClient struct {
	*paho.Client
	t        *testing.T
	messages chan *paho.Publish
	ended    chan *paho.Disconnect // gets the broker's DISCONNECT
}

func dialPaho(t *testing.T, b *harness.Broker, filter string) *pahoClient {
	t.Helper()
	c := connectPaho(t, b, &paho.Connect{CleanStart: true})
	_, err := c.Subscribe(t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: filter, QoS: 2}}})
	must(t, err)
	return c
}

func connectPaho(t *testing.T, b *harness.Broker, request *paho.Connect) *pahoClient {
	t.Helper()
	conn, err := net.Dial("tcp", b.MQTT)
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	c := &pahoClient{t: t, messages: make(chan *paho.Publish, 100), ended: make(chan *paho.Disconnect, 1)}
	c.Client = paho.NewClient(paho.ClientConfig{
		Conn: packets.NewThreadSafeConn(conn), PacketTimeout: time.Minute,
		OnServerDisconnect: func(d *paho.Disconnect) { c.ended <- d },
		OnPublishReceived: []func(paho.PublishReceived) (bool, error){func(r paho.PublishReceived) (bool, error) {
			c.messages <- r.Packet
			return true, nil
		}},
	})
	_, err = c.Connect(t.Context(), request)
	must(t, err)
	return c
}

func (c *pahoClient) publish(p *paho.Publish) {
	c.t.Helper()
	_, err := c.Publish(c.t.Context(), p)
	must(c.t, err)
}

// expect compares the next message: topic, payload, QoS, content type, response topic, correlation
// data, user properties, and whether it expires.
func (c *pahoClient) expect(want string) {
	c.t.Helper()
	m := arrival(c.t, c.messages)
	p := m.Properties
	expectFields(c.t, want, m.Topic, string(m.Payload), m.QoS,
		p.ContentType, p.ResponseTopic, string(p.CorrelationData), p.User, p.MessageExpiry != nil)
}

func arrival[T any](t *testing.T, c <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-c:
	case <-time.After(time.Minute):
		t.Fatal("nothing arrives")
	}
	return v
}

// expectFields compares values with a text in which "|" separates them.
func expectFields(t *testing.T, want string, first any, others ...any) {
	t.Helper()
	got := fmt.Sprint(first)
	for _, f := range others {
		got += fmt.Sprint("|", f)
	}
	if got != want {
		t.Fatalf("got  %q\nwant %q", got, want)
	}
}

func TestMQTTPublishReachesAllThreeProtocols(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	ch, c := openChannel(t, dialAMQP(t, b)), dialPaho(t, b, "#")
	for _, queue := range []string{"bound", "sensors"} {
		declare(t, ch, queue, nil)
		must(t, ch.QueueBind(queue, "sensors.*.temp", "amq.topic", false, nil))
	}
	c.publish(&paho.Publish{Topic: "sensors/1.2/temp", Payload: []byte("21"), QoS: 2, Retain: true, Properties: &paho.PublishProperties{
		ContentType: "text/plain", ResponseTopic: "r/1", CorrelationData: []byte("c"),
		PayloadFormat: new(byte(1)), MessageExpiry: new(uint32(3600)),
		User: paho.UserProperties{{Key: "a", Value: "1"}, {Key: "CC", Value: "x"}, {Key: "a", Value: "2"}},
	}})
	c.expect("sensors/1.2/temp|21|2|text/plain|r/1|c|[{a 1} {CC x} {a 2}]|true")
	c.publish(&paho.Publish{Topic: "bound"})
	c.expect("bound||0||||[]|false") // and not the copy before it in that queue
	must(t, b.Settle())

	rs := fetchAll(t, b, "sensors")
	expectFields(t, "1|sensors/1.2/temp|21|[{_mqtt Li-QHA} {a 1} {CC x} {a 2} {content-type text/plain} {reply-to r/1} {correlation-id c}]",
		len(rs), string(rs[0].Key), string(rs[0].Value), fmt.Sprintf("%s", rs[0].Headers))

	for _, want := range [][2]string{
		{"sensors", "amq.topic|sensors.1/2.temp|21|2|text/plain|r/1|c||map[CC:x a:[1 2] x-partition:0 x-record-key:sensors/1.2/temp]"},
		{"bound", "amq.topic|sensors.1/2.temp|21|2|text/plain|r/1|c|3600000|map[a:2]"},
		{"bound", "|bound||1|||||map[x-partition:0 x-record-key:bound]"},
	} {
		d := get(t, ch, want[0])
		delete(d.Headers, "x-timestamp-ms")
		expectFields(t, want[1], d.Exchange, d.RoutingKey, string(d.Body), d.DeliveryMode,
			d.ContentType, d.ReplyTo, d.CorrelationId, d.Expiration, d.Headers)
	}
}

func TestKafkaAndAMQPReachMQTTSubscribers(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	ch, c := openChannel(t, dialAMQP(t, b)), dialPaho(t, b, "cmd/#")
	returns := ch.NotifyReturn(make(chan amqp.Return, 10))
	replies, err := ch.QueueDeclare("", false, false, true, false, nil)
	must(t, err)

	declare(t, ch, "cmd", nil)
	member := dialPaho(t, b, "$share/g/cmd/direct")

	must(t, ch.Publish("amq.topic", "cmd.1/2", true, false, amqp.Publishing{
		Body: []byte("ask"), ContentType: "text/plain", ContentEncoding: "e", CorrelationId: "c", ReplyTo: replies.Name,
		MessageId: "m", Type: "t", AppId: "a", Expiration: "3600000", Priority: 1, DeliveryMode: 2, UserId: "guest",
		Timestamp: time.Now(), Headers: amqp.Table{"n": int32(7)},
	}))
	c.expect("cmd/1.2|ask|2|text/plain|" + replies.Name + "|c|[{n 7} {content-encoding e} {message-id m} {type t} {app-id a}]|true")
	c.publish(&paho.Publish{Topic: replies.Name, Payload: []byte("answer"), QoS: 1})
	expectFields(t, "answer", string(get(t, ch, replies.Name).Body))

	direct, err := ch.Consume("amq.rabbitmq.reply-to", "", true, false, false, false, nil)
	must(t, err)
	late := dialPaho(t, b, "cmd/+")
	must(t, ch.Publish("amq.topic", "cmd.direct", true, false, amqp.Publishing{ReplyTo: "amq.rabbitmq.reply-to"}))
	for _, responder := range []*pahoClient{c, member, late} {
		request := arrival(t, responder.messages)
		responder.publish(&paho.Publish{Topic: request.Properties.ResponseTopic, Payload: []byte(request.Topic), QoS: 1})
		expectFields(t, "cmd/direct", string(next(t, direct).Body))
	}
	expectEmpty(t, ch, "cmd") // subscribers feed no queue that is not bound

	must(t, ch.Publish("amq.topic", "nobody.listens", true, false, amqp.Publishing{}))
	expectFields(t, "nobody.listens", arrival(t, returns).RoutingKey)
	must(t, ch.Publish("", "cmd", true, false, amqp.Publishing{Body: []byte("to the queue")}))
	c.expect("cmd|to the queue|2||||[]|false")

	produce(t, kafkaClient(t, b), &kgo.Record{Topic: "cmd", Key: []byte("42"), Value: []byte("go"), Headers: []kgo.RecordHeader{
		{Key: "content-type", Value: []byte("text/plain")}, {Key: "reply-to", Value: []byte("no/+")},
		{Key: "correlation-id", Value: []byte{0xff}}, {Key: "binary", Value: []byte{0xff}}, {Key: "null"},
	}}, &kgo.Record{Topic: "cmd", Key: []byte("cmd/43")})
	c.expect("cmd/42|go|2|text/plain||\xff|[{reply-to no/+} {null }]|false")
	c.expect("cmd/43||2||||[]|false")
}

func TestOfflineMQTT3ClientGetsAnAMQPCommandAfterARestart(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	complete := func(token paho3.Token) {
		t.Helper()
		arrival(t, token.Done())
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

	ch := openChannel(t, dialAMQP(t, b))
	must(t, ch.Confirm(false))
	confirm, err := ch.PublishWithDeferredConfirm("amq.topic", "cmd.42", false, false, amqp.Publishing{Body: []byte("reboot")})
	must(t, err)
	arrival(t, confirm.Done())
	defer connect().Disconnect(0)
	m := arrival(t, messages)
	expectFields(t, "cmd/42|reboot|1", m.Topic(), string(m.Payload()), m.Qos())
}
