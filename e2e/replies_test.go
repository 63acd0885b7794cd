package e2e

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// replyTo returns a Kafka server's answer to a request.
func replyTo(request *kgo.Record) *kgo.Record {
	answer := &kgo.Record{Topic: "replies", Value: append([]byte("re: "), request.Value...)}
	for _, h := range request.Headers {
		if h.Key == "reply-to" || h.Key == "correlation-id" {
			answer.Headers = append(answer.Headers, h)
		}
	}
	return answer
}

func startWithReplyTopic(t *testing.T) *harness.Broker {
	b := harness.Start(t, harness.Options{Env: harness.AnonymousLocal()})
	createReplyTopic(t, b)
	return b
}

func createReplyTopic(t *testing.T, b *harness.Broker) {
	client.CreateTopic(t, b, "replies", 1)
	must(t, trySettings(t, b, "replies", "route.exchange=amq.default", "route.key=header:reply-to"))
}

func TestAKafkaServerAnswersAMQPCallers(t *testing.T) {
	t.Parallel()
	b := startWithReplyTopic(t)
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	client.Declare(t, ch, "requests", nil)
	own, err := ch.QueueDeclare("", false, true, true, false, nil)
	must(t, err)
	inboxes := map[string]<-chan amqp.Delivery{}
	for _, address := range []string{"has.left", "__claims", "", own.Name, "amq.rabbitmq.reply-to"} {
		if address == own.Name || address == "amq.rabbitmq.reply-to" {
			inboxes[address], err = ch.Consume(address, "", true, false, false, false, nil)
			must(t, err)
		}
		must(t, ch.Publish("", "requests", false, false, amqp.Publishing{ReplyTo: address, CorrelationId: "id " + address, Body: []byte("ping")}))
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	_, session, err := client.DialAMQP10(t, "amqp://"+b.AMQP, nil)
	must(t, err)
	node, err := session.NewReceiver(ctx, "", &amqp10.ReceiverOptions{DynamicAddress: true})
	must(t, err)
	sender, err := session.NewSender(ctx, "/queues/requests", nil)
	must(t, err)
	properties := &amqp10.MessageProperties{ReplyTo: new(node.Address()), CorrelationID: "id 1.0"}
	must(t, sender.Send(ctx, &amqp10.Message{Properties: properties, Data: [][]byte{[]byte("ping")}}, nil))

	client.AwaitAppended(t, b, "requests", 6)
	var answers []*kgo.Record
	for _, request := range client.FetchAll(t, b, "requests") {
		answers = append(answers, replyTo(request))
	}
	client.Produce(t, client.Kafka(t, b), answers...)
	for address, inbox := range inboxes {
		if d := client.Next(t, inbox); string(d.Body) != "re: ping" || d.CorrelationId != "id "+address {
			t.Errorf("the caller at %s has got %q with the correlation %q", address, d.Body, d.CorrelationId)
		}
	}
	m, err := node.Receive(ctx, nil)
	if must(t, err); string(m.GetData()) != "re: ping" || m.Properties.CorrelationID != "id 1.0" {
		t.Errorf("the caller of AMQP 1.0 has got %q with the correlation %v", m.GetData(), m.Properties.CorrelationID)
	}
}

func TestAKafkaServerNeedsTheRightsOfAnAMQPServer(t *testing.T) {
	t.Parallel()
	b := startWithReplyTopic(t)
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	client.Declare(t, ch, "payroll", nil)
	for user, write := range map[string]string{"narrow": "^replies$", "server": "^(replies|amq.default)$"} {
		admin.CallAPI(t, b.HTTP, "PUT users/"+user, `{"password":"sesame","tags":""}`)
		admin.CallAPI(t, b.HTTP, "PUT permissions/%2F/"+user, `{"configure":"^$","read":"^$","write":"`+write+`"}`)
		err := rightsClient{t, b, user}.byKafka(func(ctx context.Context, c *kgo.Client) error {
			request := &kgo.Record{Value: []byte(user), Headers: []kgo.RecordHeader{{Key: "reply-to", Value: []byte("payroll")}}}
			return c.ProduceSync(ctx, replyTo(request)).FirstErr()
		})
		must(t, err)
	}
	awaitRefusal(t, b, "payroll")
	if d := client.Get(t, ch, "payroll"); string(d.Body) != "re: server" {
		t.Errorf("the queue has got %q", d.Body)
	}
	client.ExpectEmpty(t, ch, "payroll")
}

func TestACallerThatHasLeftFailsNoServer(t *testing.T) {
	t.Parallel()
	b := startWithReplyTopic(t)
	watcher := client.DialPaho(t, b, "#")
	client.DialPaho(t, b, "orders/#")
	client.DialPaho(t, b, "+/#")
	client.DialPaho(t, b, "+/left")
	ch, producer := client.OpenChannel(t, client.DialAMQP(t, b)), client.Kafka(t, b)
	must(t, ch.ExchangeDeclare("inner", "fanout", false, false, true, false, nil))
	returns := ch.NotifyReturn(make(chan amqp.Return, 1))
	for _, address := range []string{
		"amq.gen-left", "orders", "site/left", "site/+", "$SYS/x", "/exchanges/gone/key", "/exchanges/inner", "/exchanges/amq.direct/left",
		"/exchanges/amq.default/replies", "/exchanges/%zz", strings.Repeat("long/", 60),
	} {
		answer := replyTo(&kgo.Record{Headers: []kgo.RecordHeader{{Key: "reply-to", Value: []byte(address)}}})
		client.Produce(t, producer, answer)
		if m := client.Arrival(t, watcher.Messages); m.Topic != "replies" {
			t.Errorf("a subscriber of all topics gets the answer for %s as %s", address, m.Topic)
		}
		if len(address) > 255 {
			continue
		}
		must(t, ch.Publish("", address, true, false, amqp.Publishing{}))
		if r := client.Arrival(t, returns); r.Exchange != "" || r.RoutingKey != address {
			t.Errorf("the answer for %s returns from %q with the key %q", address, r.Exchange, r.RoutingKey)
		}
	}
}

func TestAnAnswerForADeviceNeedsTheRightsToPublishToIt(t *testing.T) {
	t.Parallel()
	b := startWithReplyTopic(t)
	device := client.DialPaho(t, b, "site/7")
	for _, user := range []struct{ name, write, keys string }{
		{"narrow", "replies|amq.default", ".*"}, {"other", "replies|amq.default|amq.topic", "^site.8$"}, {"server", "replies|amq.default|amq.topic", "^site.7$"},
	} {
		admin.CallAPI(t, b.HTTP, "PUT users/"+user.name, `{"password":"sesame","tags":""}`)
		admin.CallAPI(t, b.HTTP, "PUT permissions/%2F/"+user.name, `{"configure":"^$","read":"^$","write":"^(`+user.write+`)$"}`)
		admin.CallAPI(t, b.HTTP, "PUT topic-permissions/%2F/"+user.name, `{"exchange":"amq.topic","read":"^$","write":"`+user.keys+`"}`)
		c := rightsClient{t, b, user.name}
		for _, address := range []string{"site/7", "/exchanges/amq.topic/site.7"} {
			byKafka := c.byKafka(func(ctx context.Context, c *kgo.Client) error {
				request := &kgo.Record{Value: []byte(user.name), Headers: []kgo.RecordHeader{{Key: "reply-to", Value: []byte(address)}}}
				return c.ProduceSync(ctx, replyTo(request)).FirstErr()
			})
			must(t, byKafka)
			must(t, c.byAMQP(func(ch *amqp.Channel) error {
				returns := ch.NotifyReturn(make(chan amqp.Return, 1))
				must(t, ch.Confirm(false))
				confirm, err := ch.PublishWithDeferredConfirm("", address, true, false, amqp.Publishing{Body: answerTo([]byte(user.name))})
				must(t, err)
				if !confirm.Wait() || (len(returns) == 0) != (user.name == "server") {
					t.Errorf("%s answers at %s: confirmed %v, %d returns", user.name, address, confirm.Acked(), len(returns))
				}
				return nil
			}))
		}
		_, err := c.session10().NewSender(t.Context(), "/queues/site%2F7", nil)
		if e, ok := errors.AsType[*amqp10.Error](err); user.name == "server" && err != nil || user.name != "server" && (!ok || e.Condition != amqp10.ErrCondNotFound) {
			t.Errorf("%s attaches to the device's address: %v", user.name, err)
		}
	}
	awaitRefusal(t, b, "amq.topic")
	for range 4 {
		if m := client.Arrival(t, device.Messages); string(m.Payload) != "re: server" {
			t.Errorf("the device gets %q", m.Payload)
		}
	}
}

func awaitRefusal(t *testing.T, b *harness.Broker, resource string) {
	t.Helper()
	await(t, "the refusal in the log", func() error {
		for line := range strings.Lines(b.Log()) {
			if strings.Contains(line, "is refused") && strings.Contains(line, `\"`+resource+`\"`) {
				return nil
			}
		}
		return fmt.Errorf("none names %s", resource)
	})
}

func answerFor(address, body string) *kgo.Record {
	return &kgo.Record{Topic: "replies", Value: []byte(body), Headers: []kgo.RecordHeader{{Key: "reply-to", Value: []byte(address)}}}
}

// startWithServer adds the user "server", who may write to all queues, and to no named exchange.
func startWithServer(t *testing.T) *harness.Broker {
	b := startWithReplyTopic(t)
	admin.CallAPI(t, b.HTTP, "PUT users/server", `{"password":"sesame","tags":""}`)
	admin.CallAPI(t, b.HTTP, "PUT permissions/%2F/server", `{"configure":"^$","read":"^$","write":"^(replies|amq.default|txn)$"}`)
	return b
}

func TestOneCallersAddressFailsNoBatch(t *testing.T) {
	t.Parallel()
	b := startWithServer(t)
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	client.Declare(t, ch, "good", nil)
	must(t, rightsClient{t, b, "server"}.byKafka(func(ctx context.Context, c *kgo.Client) error {
		return c.ProduceSync(ctx, answerFor("/exchanges/gone/k", "lost"), answerFor("/exchanges/amq.direct/k", "lost"),
			answerFor("site/left", "lost"), answerFor("good", "fine")).FirstErr()
	}))
	if d := client.Get(t, ch, "good"); string(d.Body) != "fine" {
		t.Errorf("the good caller has got %q", d.Body)
	}
	client.AwaitAppended(t, b, "replies", 4)
}

func TestACommitJudgesWhatAnAddressHasBecome(t *testing.T) {
	t.Parallel()
	b := startWithServer(t)
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	client.Declare(t, ch, "good", nil)
	client.Declare(t, ch, "payroll", nil)
	must(t, ch.QueueBind("payroll", "k", "amq.direct", false, nil))
	const address = "/exchanges/amq.direct/k"
	commit := func(valve, body string) (device *client.Paho) {
		client.Declare(t, ch, address, nil)
		must(t, rightsClient{t, b, "server"}.byKafka(func(ctx context.Context, c *kgo.Client) error {
			must(t, c.BeginTransaction())
			must(t, c.ProduceSync(ctx, answerFor(address, body), answerFor(valve, body), answerFor("good", body)).FirstErr())
			_, err := ch.QueueDelete(address, false, false, false)
			must(t, err)
			device = client.DialPaho(t, b, valve)
			return c.EndTransaction(ctx, kgo.TryCommit)
		}, kgo.TransactionalID("txn")))
		if d := client.Get(t, ch, "good"); string(d.Body) != body {
			t.Errorf("the good caller has got %q", d.Body)
		}
		return device
	}

	device := commit("valve", "forbidden")
	client.ExpectEmpty(t, ch, "payroll")
	must(t, ch.Publish("amq.topic", "valve", false, false, amqp.Publishing{Body: []byte("later")}))
	if m := client.Arrival(t, device.Messages); string(m.Payload) != "later" {
		t.Errorf("the device gets %q", m.Payload)
	}
	awaitRefusal(t, b, "amq.direct")

	admin.CallAPI(t, b.HTTP, "PUT permissions/%2F/server", `{"configure":"^$","read":"^$","write":"^(replies|amq[.].*|txn)$"}`)
	device = commit("pump", "allowed")
	if d, m := client.Get(t, ch, "payroll"), client.Arrival(t, device.Messages); string(d.Body) != "allowed" || string(m.Payload) != "allowed" {
		t.Errorf("with the rights, the queue gets %q and the device %q", d.Body, m.Payload)
	}
}

func TestAPlainAddressDeclaresItsQueueAlthoughADeviceWaitsThere(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	client.DialPaho(t, b, "jobs")
	newCrosser(t, b).send("", &amqp10.Message{Properties: &amqp10.MessageProperties{To: new("jobs")}, Value: "work"})
	if d := client.Get(t, client.OpenChannel(t, client.DialAMQP(t, b)), "jobs"); string(d.Body) != "work" {
		t.Errorf("the queue has %q", d.Body)
	}
}

func TestALongCorrelationCrossesBetweenMQTTAndAMQP10(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, b)), "service", nil)
	device, answer := client.DialPaho(t, b, "site/7"), serverByAMQP10(true)(t, b, "service")
	for _, size := range []int{183, 184, 255, 256, 5000} {
		for _, id := range []string{strings.Repeat("\xff", size), strings.Repeat("a", size)} {
			device.Send(&paho.Publish{Topic: "service", QoS: 1, Properties: &paho.PublishProperties{ResponseTopic: "site/7", CorrelationData: []byte(id)}})
			answer()
			if got := client.Arrival(t, device.Messages).Properties.CorrelationData; string(got) != id {
				t.Errorf("%d times %q comes back as %.20q", size, id[0], got)
			}
		}
	}
}

// The commit of a transaction routes records that were produced before the setting was made.
func TestRoutingToAllQueuesNeedsTheRightToAll(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	client.CreateTopic(t, b, "replies", 1)
	admin.CallAPI(t, b.HTTP, "PUT users/app", `{"password":"sesame","tags":""}`)
	admin.CallAPI(t, b.HTTP, "PUT permissions/%2F/app", `{"configure":".*","read":".*","write":".*"}`)
	admin := kadm.NewClient(client.Kafka(t, b, kgo.SASL(plain.Auth{User: "guest", Pass: "guest"}.AsMechanism())))
	created, err := admin.CreateACLs(t.Context(),
		kadm.NewACLs().Deny("User:app").Topics("payroll").Operations(kadm.OpWrite).ResourcePatternType(kadm.ACLPatternLiteral))
	must(t, err)
	must(t, created[0].Err)
	err = rightsClient{t, b, "app"}.byKafka(func(ctx context.Context, c *kgo.Client) error {
		change := []kadm.AlterConfig{{Op: kadm.SetConfig, Name: "route.exchange", Value: new("amq.default")}}
		answers, err := kadm.NewClient(c).AlterTopicConfigs(ctx, change, "replies")
		must(t, err)
		return answers[0].Err
	})
	if !errors.Is(err, client.ErrNoRight) {
		t.Errorf("a user who may not write to one queue sets the route: %v", err)
	}
}
