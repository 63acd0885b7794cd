package server

import (
	"slices"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/eclipse/paho.golang/paho"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func (b *strictBroker) plainSession(login string) *amqp10.Session {
	conn, err := amqp10.Dial(b.t.Context(), "amqp://"+login+"@"+b.Addresses()["amqp"], nil)
	b.must(err)
	b.t.Cleanup(func() { conn.Close() })
	session, err := conn.NewSession(b.t.Context(), nil)
	b.must(err)
	return session
}

// sendPlain sends a body of AMQP 1.0 as Quarkus does: on a link without an address.
func (b *strictBroker) sendPlain(to, body string, annotations amqp10.Annotations) {
	m := amqp10.NewMessage([]byte(body))
	m.Properties, m.Annotations = &amqp10.MessageProperties{To: &to}, annotations
	b.sendOnLink("", m)
}

func (b *strictBroker) sendOnLink(address string, m *amqp10.Message) {
	sender, err := b.plainSession("guest:guest").NewSender(b.t.Context(), address, nil)
	b.must(err)
	b.must(sender.Send(b.t.Context(), m, nil))
}

// listen subscribes by MQTT. The result checks that the next payloads are these, in any order.
func (b *strictBroker) listen(connect *paho.Connect, filter string) (expect func(...string)) {
	received := make(chan *paho.Publish, 16)
	c, _ := b.mqtt5(connect, received)
	_, err := c.Subscribe(b.t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: filter, QoS: 1}}})
	b.must(err)
	return func(want ...string) {
		b.t.Helper()
		var got []string
		for range want {
			select {
			case m := <-received:
				got = append(got, string(m.Payload))
			case <-time.After(patience):
				b.t.Fatalf("%s has got only %q of %q", filter, got, want)
			}
		}
		if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
			b.t.Fatalf("%s has got %q, want %q", filter, got, want)
		}
	}
}

func (b *strictBroker) createKafkaTopic(name string) {
	_, err := b.views.topics.Create(b.t.Context(), topic.Spec{
		Namespace: "/", Name: name, Partitions: 1, AckPolicy: topic.Retain, Durable: true, Implicit: topic.ImplicitKafka,
	})
	b.must(err)
}

func TestAPlainNameReachesEachProtocolOnce(t *testing.T) {
	b := launchConnected(t, nil)
	for _, c := range []struct {
		name, filter string
		annotations  amqp10.Annotations
	}{
		{"plain", "plain", nil}, {"late", "late", amqp10.Annotations{"x-opt-delivery-delay": 1}}, {"shop.orders", "#", nil},
	} {
		b.createKafkaTopic(c.name)
		b.declare("for-"+c.name, nil)
		b.must(b.channel().QueueBind("for-"+c.name, c.name, "amq.topic", false, nil))
		expect := b.listen(&paho.Connect{}, c.filter)
		b.sendPlain(c.name, "price", c.annotations)
		b.wantBodies("for-"+c.name, "price")
		b.wantBodies(c.name, "price")
		// A session reads each topic in order, so a second copy would come before one of these.
		b.must(b.produce(&kgo.Record{Topic: c.name, Value: []byte("end of the topic")}))
		b.sendPlain("topic://"+c.name, "end of amq.topic", nil)
		expect("price", "end of the topic", "end of amq.topic")

		fetched := b.kafka(kgo.ConsumeTopics(c.name)).PollRecords(t.Context(), 1)
		if b.must(fetched.Err()); fetched.Records()[0].Key != nil {
			t.Errorf("the record in %s has the key %q", c.name, fetched.Records()[0].Key)
		}
	}
}

// localMQTT keeps admitting the anonymous publishers of tests that also have users.
var localMQTT = settings{"mqtt.anonymous": "local"}

// permitDevice returns the login of a user who has rights on amq.topic only.
func (b *strictBroker) permitDevice() *paho.Connect {
	b.manage("PUT", "users/device", `{"password":"secret","tags":""}`)
	b.manage("PUT", "permissions/%2F/device", `{"configure":"","write":"^amq.topic$","read":"^amq.topic$"}`)
	return &paho.Connect{Username: "device", UsernameFlag: true, Password: []byte("secret"), PasswordFlag: true}
}

func TestAPlainNameReachesDevicesAndLosesNoJob(t *testing.T) {
	b := launchConnected(t, localMQTT)
	for _, c := range [][3]string{{"alerts", "alerts", "alerts"}, {"news", "news/#", "news/eu"}, {"dev.cmd", "dev/cmd", "dev/cmd"}, {"__cmd", "__cmd", "__cmd"}} {
		name, filter, published := c[0], c[1], c[2]
		expect := b.listen(b.permitDevice(), filter)
		b.sendPlain(name, "1", nil)
		b.wantBodies(name, "1")
		found, err := b.views.topics.Find("/", name)
		if isFirstLevel := name == "alerts" || name == "news"; err != nil || found.IsMQTT() != isFirstLevel {
			t.Errorf("%s should be an MQTT topic: %t (%v)", name, isFirstLevel, err)
		}
		b.publishMQTT(published, "2")
		b.sendPlain(name, "3", nil)
		expect("1", "2", "3")
	}
}

func TestAPlainNameReachesADeviceWhoseFilterBeginsWithAWildcard(t *testing.T) {
	b := launchConnected(t, localMQTT)
	expect := b.listen(&paho.Connect{}, "+/alarm")
	b.sendPlain("hall.alarm", "fire", nil)
	expect("fire")
	b.wantBodies("hall.alarm", "fire")
}

func TestAPlainReceiverTakesNothingFromDevices(t *testing.T) {
	b := launchConnected(t, localMQTT)
	for _, filter := range []string{"site/#", "hall/7", "yard/+/temp"} {
		name := filter[:4]
		b.listen(&paho.Connect{}, filter)
		receiver, err := b.plainSession("guest:guest").NewReceiver(t.Context(), name, nil)
		b.must(err)
		b.publishMQTT(name+"/7", "on")
		m, err := receiver.Receive(t.Context(), nil)
		b.must(err)
		b.must(receiver.AcceptMessage(t.Context(), m))
		found, err := b.views.topics.Find("/", name)
		if b.must(err); !found.IsMQTT() || found.AckPolicy == topic.Delete {
			t.Errorf("beside %s the receiver has made a topic that loses a sleeping device's messages: %v", filter, found.AckPolicy)
		}
	}
}

func TestAPlainSenderLocksNoDeviceOutOfItsLevel(t *testing.T) {
	b := launchConnected(t, localMQTT)
	pump := b.listen(b.permitDevice(), "commands/pump-2/#")
	b.sendPlain("commands", "stop", amqp10.Annotations{"x-record-key": "pump-2"})
	b.publishMQTT("commands/pump-2/valve", "open")
	pump("stop", "open")
}

func TestAGroupKeepsNoMessageFromTheDevicesOfAPlainName(t *testing.T) {
	b := launchConnected(t, localMQTT)
	exact, below := b.listen(b.permitDevice(), "cmd"), b.listen(b.permitDevice(), "cmd/#")
	for _, address := range []string{"", "cmd"} {
		m := amqp10.NewMessage([]byte("by " + address))
		m.Properties = &amqp10.MessageProperties{To: new("cmd"), GroupID: new("g1")}
		b.sendOnLink(address, m)
	}
	// A session reads each topic in order, so a second copy would come before one of these.
	b.publishMQTT("cmd", "end of the topic")
	b.sendPlain("topic://cmd", "end of amq.topic", nil)
	exact("by ", "by cmd", "end of the topic", "end of amq.topic")
	below("by ", "by cmd", "end of the topic", "end of amq.topic")
}

func TestAReceiverWithKeyRulesSubscribesBesideDevices(t *testing.T) {
	b := launchConnected(t, localMQTT)
	b.manage("PUT", "users/app", `{"password":"secret","tags":""}`)
	b.manage("PUT", "permissions/%2F/app", `{"configure":".*","write":".*","read":".*"}`)
	b.manage("PUT", "topic-permissions/%2F/app", `{"exchange":"amq.topic","write":"^site","read":"^site"}`)
	b.listen(b.permitDevice(), "site")
	receiver, err := b.plainSession("app:secret").NewReceiver(t.Context(), "site", nil)
	b.must(err)
	b.publishMQTT("site", "on")
	m, err := receiver.Receive(t.Context(), nil)
	if b.must(err); string(m.GetData()) != "on" {
		t.Errorf("the receiver has got %q", m.GetData())
	}
}

func TestASenderWithoutTheKeyLocksNoDeviceOut(t *testing.T) {
	b := launchConnected(t, localMQTT)
	b.manage("PUT", "users/app", `{"password":"secret","tags":""}`)
	b.manage("PUT", "permissions/%2F/app", `{"configure":".*","write":".*","read":".*"}`)
	b.manage("PUT", "topic-permissions/%2F/app", `{"exchange":"amq.topic","write":"^other","read":"^other"}`)
	b.listen(b.permitDevice(), "cmd")
	_, _ = b.plainSession("app:secret").NewSender(t.Context(), "cmd", nil) // it may be refused
	if found, err := b.views.topics.Find("/", "cmd"); err != nil || !found.IsMQTT() {
		t.Errorf("the name is not MQTT's: %v", err)
	}
}

func TestAPlainNameReachesADeviceWithoutARightOnALaterKafkaTopic(t *testing.T) {
	b := launchConnected(t, localMQTT)
	device := b.listen(b.permitDevice(), "cmd")
	b.createKafkaTopic("cmd")
	lamp := b.listen(&paho.Connect{}, "cmd/lamp")
	b.sendPlain("cmd", "for all", nil)
	b.sendPlain("cmd", "for the lamp", amqp10.Annotations{"x-record-key": "lamp"})
	device("for all")
	lamp("for the lamp")
	b.wantBodies("cmd", "for all", "for the lamp")
}

func TestAPlainNameReachesDevicesBesideATopicThatIsClosedToThem(t *testing.T) {
	b := launchConnected(t, nil)
	b.createKafkaTopic("prices")
	b.alter("prices", topic.ConfigMQTT, new("false"))
	expect := b.listen(&paho.Connect{}, "prices")
	b.sendPlain("prices", "3", nil)
	expect("3")
	b.wantBodies("prices", "3")
}
