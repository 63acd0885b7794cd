package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

func TestHTTPServiceThatAnswers404DeniesOnlyAfterAWhile(t *testing.T) {
	t.Parallel()
	s := startAuthService(t)
	b := harness.Start(t, harness.Options{Env: s.env(authPaths...)})
	device, local := client.ConnectDevice(t, b, "ann", "device", "news"), client.DialPaho(t, b, "none")
	s.set("404", ".")
	time.Sleep(authRecheck * 3 / 4)
	if _, err := amqp.Dial("amqp://bob:sesame@" + b.AMQP); err == nil {
		t.Error("a new login is admitted")
	}
	local.Send(&paho.Publish{Topic: "news", QoS: 1})
	device.ExpectTopic("news")
	time.Sleep(authRecheck)
	client.Arrival(t, device.Ended)
}

func TestSuspendedSubscriptionsResumeWithTheirMessages(t *testing.T) {
	t.Parallel()
	s := startAuthService(t)
	b := harness.Start(t, harness.Options{Env: s.env(authPaths...)})
	local := client.DialPaho(t, b, "none")
	devices := []*client.Paho{client.ConnectDevice(t, b, "ann", "own", "news/#", "kept"), client.ConnectDevice(t, b, "ann", "member", "$share/g/news/#")}
	for i, denied := range []string{"routing_key=news.#", "name=mqtt-subscription", "name=amq.topic"} {
		s.set("deny", denied)
		time.Sleep(authRecheck)
		local.Send(&paho.Publish{Topic: "news/1", QoS: 1})
		if i == 0 {
			local.Send(&paho.Publish{Topic: "kept", QoS: 1})
			devices[0].ExpectTopic("kept")
			admin.AwaitMetric(t, `polylog_problems_by_kind{kind="suspended"}`, 2, b)
		} else if i == 2 {
			must(t, b.Restart())
			local = client.DialPaho(t, b, "none")
			devices = []*client.Paho{client.ConnectDevice(t, b, "ann", "own"), client.ConnectDevice(t, b, "ann", "member")}
		}
		time.Sleep(authRecheck)
		if len(devices[0].Messages)+len(devices[1].Messages) > 0 {
			t.Fatalf("a message arrives without %s", denied)
		}
		s.set("deny", "^$")
		time.Sleep(authRecheck)
		local.Send(&paho.Publish{Topic: "news/2", QoS: 1})
		for _, device := range devices {
			device.ExpectTopic("news/1")
			device.ExpectTopic("news/2")
		}
	}
}

func TestSuspendedSubscriptionsWaitForAWholeRecheck(t *testing.T) {
	t.Parallel()
	s := startAuthService(t)
	b := harness.Start(t, harness.Options{Env: s.env(authPaths...)})
	device := client.ConnectDevice(t, b, "ann", "device", "news/a", "news/b")
	s.set("deny", "routing_key=news")
	time.Sleep(authRecheck + time.Second)
	must(t, client.OpenChannel(t, client.DialAMQP(t, b)).Publish("amq.topic", "news.a", false, false, amqp.Publishing{DeliveryMode: amqp.Persistent}))
	s.set("slow", "routing_key=news.a")
	s.set("deny", "^$")
	time.Sleep(authRecheck)
	device.ExpectTopic("news/a")
}

func TestSuspendedSubscriptionsDoNotBlockPermittedOnes(t *testing.T) {
	t.Parallel()
	s := startAuthService(t)
	b := harness.Start(t, harness.Options{Env: s.env(authPaths...)})
	device, local := client.ConnectDevice(t, b, "ann", "device", "news/a", "news/b"), client.DialPaho(t, b, "none")
	for _, step := range [][2]string{{"routing_key=news.a", "news/b"}, {"^$", "news/a"}} {
		s.set("deny", step[0])
		time.Sleep(authRecheck)
		local.Send(&paho.Publish{Topic: "news/a", QoS: 1})
		local.Send(&paho.Publish{Topic: "news/b", QoS: 1})
		device.ExpectTopic(step[1])
	}
	admin.AwaitMetric(t, `polylog_problems_by_kind{kind="withheld"}`, 1, b)
}

func TestHTTPServiceDecidesOnCertificatesOnlyIfEnabled(t *testing.T) {
	t.Parallel()
	s := startAuthService(t)
	s.set("deny", "^/user username=retired")
	for _, enabled := range []bool{false, true} {
		b := harness.Start(t, harness.Options{TLS: true, Env: append(s.env(authPaths...), fmt.Sprint("POLYLOG_LOGINS_HTTP_CERTIFICATES=", enabled))})
		for name, want := range map[string]bool{"pump": enabled, "retired": false, "anonymous": false} {
			conn, err := amqp.DialTLS_ExternalAuth("amqps://"+b.TLS.AMQP, b.TLS.Config(t, name))
			if (err == nil) != want {
				t.Errorf("%s with the setting %v: %v", name, enabled, err)
			} else if want {
				conn.Close()
			}
		}
		if _, err := amqp.Dial("amqp://pump:@" + b.AMQP); err == nil {
			t.Error("an empty password passes for a certificate")
		}
		must(t, b.Stop())
	}
}

func TestHTTPServiceGetsNamesWithColons(t *testing.T) {
	t.Parallel()
	s := startAuthService(t)
	b := harness.Start(t, harness.Options{Env: s.env(authPaths...)})
	admin.CallAPI(t, b.HTTP, "PUT vhosts/site", "{}")
	for sent, want := range map[string]string{"02:00:01": "02:00:01 vhost=/", "site:02:01": "02:01 vhost=site", "site:ann": "ann vhost=site"} {
		client.ConnectDevice(t, b, sent, sent)
		must(t, client.ExpectText(fmt.Sprint(s.take()), "sesame username="+want, "policymaker username="+want))
	}
}

func TestHTTPServiceUserWithASlashGetsNoOtherUsersTopics(t *testing.T) {
	t.Parallel()
	s := startAuthService(t)
	b := harness.Start(t, harness.Options{Env: s.env(authPaths...)})
	s.set("deny", `routing_key=own\.a\.b\.`) // how the service sees the MQTT topics own/a.b/#
	conn, err := amqp.Dial("amqp://a%2Fb:sesame@" + b.AMQP)
	must(t, err)
	defer conn.Close()
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "q", nil)
	must(t, ch.ExchangeDeclare("other", "topic", false, false, false, false, nil))
	must(t, ch.QueueBind("q", "own.a/b.#", "other", false, nil))
	must(t, ch.QueueBind("q", "shared.a/b.#", "amq.topic", false, nil))
	must(t, client.ExpectText(fmt.Sprint(ch.QueueBind("q", "own.a/b.#", "amq.topic", false, nil)), "403"))
}

func TestHTTPServiceUsersQueueLocksNoDeviceOut(t *testing.T) {
	t.Parallel()
	s := startAuthService(t)
	b := harness.Start(t, harness.Options{Env: s.env(authPaths...)})
	s.set("deny", `routing_key=(narrow|secret)\.#|(resource=queue|name=amq.default).*username=pump`)
	pump, ch := client.ConnectDevice(t, b, "pump", "pump"), client.OpenChannel(t, dialAsAnn(t, b))
	creator := client.ConnectDevice(t, b, "creator", "creator")
	creator.Send(&paho.Publish{Topic: "adopted/early", QoS: 1})
	creator.Send(&paho.Publish{Topic: "secret/early", QoS: 1})
	watcher := client.ConnectDevice(t, b, "ann", "watcher", "+/pump", "+/unbound")
	for _, name := range []string{"wide", "narrow", "adopted"} {
		client.Declare(t, ch, name, nil)
		must(t, ch.QueueBind(name, name+".pump", "amq.topic", false, nil))
		pump.Send(&paho.Publish{Topic: name + "/pump", QoS: 1})
		watcher.ExpectTopic(name + "/pump")
		client.Get(t, ch, name)
		pump.Send(&paho.Publish{Topic: name + "/unbound", QoS: 1})
		watcher.ExpectTopic(name + "/unbound")
		for m, ok, _ := ch.Get(name, true); ok; m, ok, _ = ch.Get(name, true) {
			if m.RoutingKey != name+".pump" { // the adopted queue had an earlier message
				t.Errorf("%s gets a message that neither a binding nor a permission allows", name)
			}
		}
	}
	must(t, client.ConnectPaho(t, b, &paho.Connect{
		ClientID: "will", Username: "pump", UsernameFlag: true, Password: []byte("sesame"), PasswordFlag: true,
		WillMessage: &paho.WillMessage{Topic: "wide/unbound"},
	}).Disconnect(&paho.Disconnect{ReasonCode: packets.DisconnectDisconnectWithWillMessage}))
	watcher.ExpectTopic("wide/unbound")
	if _, err := ch.QueueDeclare("secret", true, false, false, false, nil); err == nil {
		t.Error("a user adopts messages that it may not subscribe to")
	}
}

func TestHTTPServiceDevicesSubscribeUnderAQueuesName(t *testing.T) {
	t.Parallel()
	s := startAuthService(t)
	b := harness.Start(t, harness.Options{Env: s.env(authPaths...)})
	s.set("deny", `routing_key=closed\.#.*username=ann|name=(open|closed|amq.default) .*username=pump`)
	ch, pump := client.OpenChannel(t, dialAsAnn(t, b)), client.ConnectDevice(t, b, "pump", "pump")
	for _, name := range []string{"open", "closed"} {
		client.Declare(t, ch, name, nil)
		must(t, ch.QueueBind(name, name+".bound", "amq.topic", false, nil))
		pump.Send(&paho.Publish{Topic: name + "/state", QoS: 1, Retain: true, Payload: []byte("on")})
		device := client.ConnectDevice(t, b, "pump", name, name+"/#")
		device.ExpectTopic(name + "/state")
		client.PublishConfirmed(t, client.DialAMQP(t, b), name, "only for the queue")
		for _, level := range []string{"/bound", "/unbound"} {
			pump.Send(&paho.Publish{Topic: name + level, QoS: 1})
			device.ExpectTopic(name + level)
		}
		must(t, ch.Publish("amq.topic", name+".command", false, false, amqp.Publishing{}))
		device.ExpectTopic(name + "/command")
	}
	admin.AwaitMetric(t, `polylog_problems_by_kind{kind="withheld"}`, 1, b)
}

func TestHTTPServiceReadersCannotPublishThroughAQueue(t *testing.T) {
	t.Parallel()
	s := startAuthService(t)
	b := harness.Start(t, harness.Options{Env: s.env(authPaths...)})
	s.set("deny", `^/topic .*permission=write.*username=ann|name=commands .*username=pump`)
	ch := client.OpenChannel(t, dialAsAnn(t, b))
	client.Declare(t, ch, "commands", nil)
	valve, pump := client.ConnectDevice(t, b, "valve", "valve", "commands/#"), client.ConnectDevice(t, b, "pump", "pump", "commands/#")
	must(t, ch.Publish("", "commands", false, false, amqp.Publishing{}))
	time.Sleep(time.Second)
	must(t, client.OpenChannel(t, client.DialAMQP(t, b)).Publish("amq.topic", "commands.all", false, false, amqp.Publishing{}))
	valve.ExpectTopic("commands/all")
	pump.ExpectTopic("commands/all")
	pump.Send(&paho.Publish{Topic: "orders/early", QoS: 1})
	_, err := ch.QueueDeclare("orders", true, false, false, false, nil)
	must(t, client.ExpectText(fmt.Sprint(err), "403", "the name holds MQTT messages", "declare it as an administrator"))
	client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, b)), "orders", nil)
	ch = client.OpenChannel(t, dialAsAnn(t, b))
	client.Declare(t, ch, "orders", nil)
	client.Get(t, ch, "orders")
	pump.Send(&paho.Publish{Topic: "hidden/early", QoS: 1})
	s.set("deny", "name=hidden |routing_key=hidden")
	if _, err = ch.QueueDeclare("hidden", true, false, false, false, nil); err == nil || strings.Contains(err.Error(), "MQTT") {
		t.Errorf("a user that may not create the queue gets %v", err)
	}
}

// Both users publish and consume in turns. The metric is the ratio of their throughputs.
func BenchmarkExternalUsersThroughput(b *testing.B) {
	const messages = 50_000
	broker := harness.Start(b, harness.Options{Env: startAuthService(b).env(authPaths...)[2:]}) // with the default times
	run := func(login string) time.Duration {
		conn, err := amqp.Dial("amqp://" + login + "@" + broker.AMQP)
		must(b, err)
		defer conn.Close()
		ch := client.OpenChannel(b, conn)
		client.Declare(b, ch, "q", nil)
		deliveries, err := ch.Consume("q", "", true, false, false, false, nil)
		must(b, err)
		began, m := time.Now(), amqp.Publishing{Body: make([]byte, 100)}
		for range messages {
			if err := ch.Publish("", "q", false, false, m); err != nil {
				b.Fatal(err)
			}
		}
		for range messages {
			if _, open := <-deliveries; !open {
				b.Fatal("the consumer has ended")
			}
		}
		return time.Since(began)
	}
	var local, external time.Duration
	for b.Loop() {
		local += run("guest:guest")
		external += run("ann:sesame")
	}
	b.ReportMetric(local.Seconds()/external.Seconds(), "external/local")
}
