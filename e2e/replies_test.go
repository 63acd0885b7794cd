package e2e

import (
	"context"
	"errors"
	"testing"

	amqp10 "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/polylog-broker/polylog/e2e/harness"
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
	b := harness.Start(t, harness.Options{})
	createTopic(t, b, "replies", 1)
	must(t, trySettings(t, b, "replies", "route.exchange=amq.default", "route.key=header:reply-to"))
	return b
}

func TestAKafkaServerAnswersAMQPCallers(t *testing.T) {
	t.Parallel()
	b := startWithReplyTopic(t)
	ch := openChannel(t, dialAMQP(t, b))
	declare(t, ch, "requests", nil)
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
	_, session, err := dial10(t, "amqp://"+b.AMQP, nil)
	must(t, err)
	node, err := session.NewReceiver(ctx, "", &amqp10.ReceiverOptions{DynamicAddress: true})
	must(t, err)
	sender, err := session.NewSender(ctx, "/queues/requests", nil)
	must(t, err)
	properties := &amqp10.MessageProperties{ReplyTo: new(node.Address()), CorrelationID: "id 1.0"}
	must(t, sender.Send(ctx, &amqp10.Message{Properties: properties, Data: [][]byte{[]byte("ping")}}, nil))

	awaitAppended(t, b, "requests", 6)
	var answers []*kgo.Record
	for _, request := range fetchAll(t, b, "requests") {
		answers = append(answers, replyTo(request))
	}
	produce(t, kafkaClient(t, b), answers...)
	for address, inbox := range inboxes {
		if d := next(t, inbox); string(d.Body) != "re: ping" || d.CorrelationId != "id "+address {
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
	ch := openChannel(t, dialAMQP(t, b))
	declare(t, ch, "payroll", nil)
	for user, write := range map[string]string{"narrow": "^replies$", "server": "^(replies|amq.default)$"} {
		callAPI(t, b.HTTP, "PUT users/"+user, `{"password":"sesame","tags":""}`)
		callAPI(t, b.HTTP, "PUT permissions/%2F/"+user, `{"configure":"^$","read":"^$","write":"`+write+`"}`)
		err := rightsClient{t, b, user}.byKafka(func(ctx context.Context, c *kgo.Client) error {
			request := &kgo.Record{Value: []byte(user), Headers: []kgo.RecordHeader{{Key: "reply-to", Value: []byte("payroll")}}}
			return c.ProduceSync(ctx, replyTo(request)).FirstErr()
		})
		if errors.Is(err, errNoRight) != (user == "narrow") || err != nil && user == "server" {
			t.Errorf("%s: %v", user, err)
		}
	}
	if d := get(t, ch, "payroll"); string(d.Body) != "re: server" {
		t.Errorf("the queue has got %q", d.Body)
	}
	expectEmpty(t, ch, "payroll")
}

// The commit of a transaction routes records that were produced before the setting was made.
func TestRoutingToAllQueuesNeedsTheRightToAll(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	createTopic(t, b, "replies", 1)
	callAPI(t, b.HTTP, "PUT users/app", `{"password":"sesame","tags":""}`)
	callAPI(t, b.HTTP, "PUT permissions/%2F/app", `{"configure":".*","read":".*","write":".*"}`)
	admin := kadm.NewClient(kafkaClient(t, b, kgo.SASL(plain.Auth{User: "guest", Pass: "guest"}.AsMechanism())))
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
	if !errors.Is(err, errNoRight) {
		t.Errorf("a user who may not write to one queue sets the route: %v", err)
	}
}
