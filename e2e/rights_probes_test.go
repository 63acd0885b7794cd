package e2e

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// prober is one user in one vhost, with a connection of each protocol. Its methods report whether
// the broker allows an action. Any other error than a refusal ends the test.
type prober struct {
	t                     *testing.T
	b                     *harness.Broker
	vhost, user, password string
	amqp                  *amqp.Connection
	conn10                *amqp10.Conn
	amqp10                *amqp10.Session
	kafka                 *kgo.Client
	mqtt                  *paho.Client
}

// namingVersions keeps a client to requests that name their topics, and so need no metadata.
func namingVersions() kgo.Opt { return kgo.MaxVersions(kversion.V2_8_0()) }

func newProber(t *testing.T, b *harness.Broker, vhost, user, password string) *prober {
	p, login := &prober{t: t, b: b, vhost: vhost, user: user, password: password}, vhost+":"+user
	p.dialAMQP()
	t.Cleanup(func() { p.amqp.Close() })
	var err error
	p.conn10, p.amqp10, err = client.DialAMQP10(t, "amqp://"+b.AMQP, &amqp10.ConnOptions{SASLType: amqp10.SASLTypePlain(user, password), HostName: "vhost:" + vhost})
	must(t, err)
	p.kafka = client.Kafka(t, b, namingVersions(), kgo.SASL(plain.Auth{User: login, Pass: password}.AsMechanism()))
	conn, err := net.Dial("tcp", b.MQTT)
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	p.mqtt = paho.NewClient(paho.ClientConfig{Conn: packets.NewThreadSafeConn(conn), PacketTimeout: patience})
	_, err = p.mqtt.Connect(t.Context(), &paho.Connect{
		ClientID: user, CleanStart: true, Username: login, UsernameFlag: true, Password: []byte(password), PasswordFlag: true,
	})
	must(t, err)
	return p
}

func (p *prober) dialAMQP() {
	conn, err := amqp.Dial(fmt.Sprintf("amqp://%s:%s@%s/%s", p.user, p.password, p.b.AMQP, p.vhost))
	must(p.t, err)
	p.amqp = conn
}

func (p *prober) byAMQP(operation func(*amqp.Channel) error) bool {
	ch, err := p.amqp.Channel()
	must(p.t, err)
	closed := ch.NotifyClose(make(chan *amqp.Error, 1))
	sent := operation(ch) == nil
	if sent && ch.Qos(0, 0, false) == nil {
		must(p.t, ch.Close())
		return true
	}
	if e := <-closed; e.Code != amqp.AccessRefused {
		p.t.Fatal(e)
	}
	if sent {
		// The client may have written basic.qos after its channel.close-ok, which ends the connection.
		p.amqp.Close()
		p.dialAMQP()
	}
	return false
}

func (p *prober) byAMQP10(err error) bool {
	if !errors.Is(err, client.ErrNoRight) {
		must(p.t, err)
	}
	return err == nil
}

// sendsByAMQP10 sends a message on a link that it then closes. The broker would detach an open link
// when its right is revoked. go-amqp may give the handle of such a link to the next one before it
// has answered the detach, and the broker then rightly ends the session.
func (p *prober) sendsByAMQP10(address string) bool {
	ctx := p.t.Context()
	l, err := p.amqp10.NewSender(ctx, address, nil)
	if err == nil {
		err = l.Send(ctx, amqp10.NewMessage(nil), nil)
		if closed := l.Close(ctx); err == nil {
			must(p.t, closed)
		}
	}
	return p.byAMQP10(client.OrNoRight10(err))
}

// streamsByAMQP10 attaches a reader that takes nothing.
func (p *prober) streamsByAMQP10(topic string) bool {
	start := amqp10.NewLinkFilter("rabbitmq:stream-offset-spec", 0, "first")
	l, err := p.amqp10.NewReceiver(p.t.Context(), "/queues/"+topic, &amqp10.ReceiverOptions{Credit: -1, Filters: []amqp10.LinkFilter{start}})
	if err == nil {
		err = l.Close(p.t.Context())
	}
	return p.byAMQP10(client.OrNoRight10(err))
}

// bindsByAMQP10 asks on a session of its own, because a refusal ends the session.
func (p *prober) bindsByAMQP10(queue, key string) bool {
	ctx, paired := p.t.Context(), map[string]any{"paired": true}
	s, err := p.conn10.NewSession(ctx, nil)
	must(p.t, err)
	defer s.Close(ctx)
	requests, err := s.NewSender(ctx, "/management", &amqp10.SenderOptions{Name: "pair", Properties: paired})
	must(p.t, err)
	replies, err := s.NewReceiver(ctx, "/management", &amqp10.ReceiverOptions{Name: "pair", Properties: paired})
	must(p.t, err)
	err = requests.Send(ctx, &amqp10.Message{
		Properties: &amqp10.MessageProperties{MessageID: key, To: new("/bindings"), Subject: new("POST"), ReplyTo: new("$me")},
		Value:      map[string]any{"source": "amq.topic", "destination_queue": queue, "binding_key": key},
	}, nil)
	if !p.byAMQP10(client.OrNoRight10(err)) {
		return false
	}
	reply, err := replies.Receive(ctx, nil)
	must(p.t, err)
	if status := *reply.Properties.Subject; status != "204" {
		p.t.Fatalf("binding %s: %s %v", key, status, reply.Value)
	}
	return true
}

// byHTTP puts the vhost in place of the path's %s.
func (p *prober) byHTTP(method, path, body string) bool {
	url := fmt.Sprintf("http://%s/api/%s", p.b.HTTP, fmt.Sprintf(path, p.vhost))
	req, err := http.NewRequestWithContext(p.t.Context(), method, url, strings.NewReader(body))
	must(p.t, err)
	req.SetBasicAuth(p.user, p.password)
	res, err := http.DefaultClient.Do(req)
	must(p.t, err)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	must(p.t, err)
	if res.StatusCode >= 300 && res.StatusCode != http.StatusUnauthorized {
		p.t.Fatalf("%s %s: %s %s", method, url, res.Status, text)
	}
	return res.StatusCode < 300
}

func (p *prober) ask(req kmsg.Request) kmsg.Response {
	resp, err := p.kafka.SeedBrokers()[0].Request(p.t.Context(), req)
	must(p.t, err)
	return resp
}

func (p *prober) isAllowed(kafkaCode int16) bool {
	if kafkaCode != kerr.TopicAuthorizationFailed.Code {
		must(p.t, kerr.ErrorForCode(kafkaCode))
	}
	return kafkaCode == 0
}

func (p *prober) produces(topic, key string) bool {
	return p.isAllowed(p.produce(topic, key).ErrorCode)
}

func (p *prober) produce(topic, key string) kmsg.ProduceResponseTopicPartition {
	rec := kmsg.Record{Key: []byte(key)}
	rec.Length = int32(len(rec.AppendTo(nil)) - 1)
	batch := kmsg.RecordBatch{Magic: 2, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: 1, Records: rec.AppendTo(nil)}
	raw := batch.AppendTo(nil)
	binary.BigEndian.PutUint32(raw[8:], uint32(len(raw)-12))
	binary.BigEndian.PutUint32(raw[17:], crc32.Checksum(raw[21:], crc32.MakeTable(crc32.Castagnoli)))
	resp := p.ask(&kmsg.ProduceRequest{Acks: -1, Topics: []kmsg.ProduceRequestTopic{
		{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: raw}}},
	}})
	return resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
}

func (p *prober) fetches(topic string) bool {
	req := kmsg.NewPtrFetchRequest()
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{kmsg.NewFetchRequestTopicPartition()}}}
	return p.isAllowed(p.ask(req).(*kmsg.FetchResponse).Topics[0].Partitions[0].ErrorCode)
}

func (p *prober) describesSettings(topic string) bool {
	resp := p.ask(&kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic},
	}})
	return p.isAllowed(resp.(*kmsg.DescribeConfigsResponse).Resources[0].ErrorCode)
}

func (p *prober) altersSettings(topic string) bool {
	resp := p.ask(&kmsg.IncrementalAlterConfigsRequest{ValidateOnly: true, Resources: []kmsg.IncrementalAlterConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic},
	}})
	return p.isAllowed(resp.(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode)
}

func (p *prober) addsPartitions(topic string) bool {
	resp := p.ask(&kmsg.CreatePartitionsRequest{ValidateOnly: true, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: 2}}})
	return p.isAllowed(resp.(*kmsg.CreatePartitionsResponse).Topics[0].ErrorCode)
}

const mqttNotAuthorized = 0x87

func (p *prober) publishesByMQTT(name string) bool {
	answer, err := p.mqtt.Publish(p.t.Context(), &paho.Publish{Topic: name, QoS: 1})
	if answer != nil && answer.ReasonCode == mqttNotAuthorized {
		return false
	}
	must(p.t, err)
	return true
}

func (p *prober) subscribes(filter string) bool {
	answer, err := p.mqtt.Subscribe(p.t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: filter}}})
	if answer != nil && answer.Reasons[0] == mqttNotAuthorized {
		return false
	}
	must(p.t, err)
	return true
}

// probe tries each action, and returns the verdicts by "action by protocol". The vhost has the
// queue orders, the topic events, and the topic routed, whose route.exchange is amq.topic. The
// bindings come last, so that the first probe of a fresh vhost finds amq.topic unbound.
func (p *prober) probe() map[string]bool {
	may := map[string]bool{}
	publish := func(action, exchange, key string) {
		may[action+" by AMQP"] = p.byAMQP(func(ch *amqp.Channel) error {
			return ch.Publish(strings.TrimPrefix(exchange, "amq.default"), key, false, false, amqp.Publishing{})
		})
		address := strings.Replace("/exchanges/"+exchange+"/"+key, "/exchanges/amq.default/", "/queues/", 1)
		may[action+" by AMQP 1.0"] = p.sendsByAMQP10(address)
		may[action+" by HTTP"] = p.byHTTP("POST", "exchanges/%s/"+exchange+"/publish",
			`{"routing_key":"`+key+`","properties":{},"payload":"","payload_encoding":"string"}`)
	}
	for _, level := range []string{"other", "own"} {
		publish("publish "+level, "amq.topic", level+".x")
		may["publish "+level+" by MQTT"] = p.publishesByMQTT(level + "/x")
		may["route "+level+" by Kafka"] = p.produces("routed", level+".x")
		may["subscribe "+level+" by MQTT"] = p.subscribes(level + "/#")
	}
	for _, name := range []string{"orders", "events"} {
		publish("put "+name, "amq.default", name)
		may["put "+name+" by Kafka"] = p.produces(name, "")
		may["publish "+name+" by MQTT"] = p.publishesByMQTT(name + "/x")
		may["subscribe "+name+" by MQTT"] = p.subscribes(name + "/#")
		may["read "+name+" by Kafka"] = p.fetches(name)
	}
	may["read events by AMQP 1.0"] = p.streamsByAMQP10("events")
	may["get by AMQP"] = p.byAMQP(func(ch *amqp.Channel) error { _, _, err := ch.Get("orders", false); return err })
	may["get by AMQP 1.0"] = p.byAMQP10(attach10(p.t.Context(), p.amqp10, "/queues/orders"))
	may["get by HTTP"] = p.byHTTP("POST", "queues/%s/orders/get", `{"count":1,"ackmode":"ack_requeue_false","encoding":"auto"}`)
	may["see settings by Kafka"] = p.describesSettings("events")
	may["change settings by Kafka"] = p.altersSettings("events")
	may["add partitions by Kafka"] = p.addsPartitions("events")
	for _, key := range []string{"#", "own.#"} {
		may["bind "+key+" by AMQP"] = p.byAMQP(func(ch *amqp.Channel) error { return ch.QueueBind("orders", key, "amq.topic", false, nil) })
		may["bind "+key+" by AMQP 1.0"] = p.bindsByAMQP10("orders", key)
		may["bind "+key+" by HTTP"] = p.byHTTP("POST", "bindings/%s/e/amq.topic/q/orders", `{"routing_key":"`+key+`"}`)
	}
	return may
}
