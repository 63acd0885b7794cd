package e2e

import (
	"errors"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestWhatNoApplicationDeclaresAgainOutlivesARestart(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Alone: true, Env: []string{admin.SecretEnv}})
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	transient := func(name string, arguments amqp.Table) {
		_, err := ch.QueueDeclare(name, false, false, false, false, arguments)
		must(t, err)
	}
	bound := []string{"bound", "bound-transient", "moved"} // each to the exchange of its name
	for _, name := range append(bound, "target") {
		must(t, ch.ExchangeDeclare(name, "fanout", false, false, false, false, nil))
	}
	client.Declare(t, ch, "bound", nil)
	admin.CommandSays(t, b, "topic bind bound bound", 0)
	transient("bound-transient", nil)
	admin.CommandSays(t, b, "topic bind bound-transient bound-transient", 0)
	client.Declare(t, ch, "moved", nil)
	admin.CommandSays(t, b, "move moved -to-group senders", 0)
	must(t, ch.QueueBind("moved", "", "moved", false, nil))
	admin.CommandSays(t, b, "move moved -from-group senders", 0)

	kept := []string{"argument", "policy-before", "policy-after", "routed"}
	transient("argument", amqp.Table{"x-ack-policy": "until-read"})
	transient("policy-before", nil)
	admin.LoginSays(t, b, "policy set keep ^policy ack-policy=until-read", 0)
	transient("policy-after", nil)
	transient("routed", nil)
	admin.CommandSays(t, b, "topic set routed route.exchange=target", 0)
	transient("plain", nil)
	producer := client.Kafka(t, b)
	for _, name := range kept {
		client.Produce(t, producer, &kgo.Record{Topic: name, Value: []byte("a")})
	}

	must(t, b.Kill())
	must(t, b.Start())
	conn := client.DialAMQP(t, b)
	for _, name := range bound {
		publishVia(t, conn, name, "", nil, 1, []string{"a"})
	}
	for _, name := range append(bound, kept...) {
		admin.CommandSays(t, b, "topic show "+name, 0, "1 ready")
	}
	admin.CommandSays(t, b, "topic show plain", 1)
}

func TestAlternateExchangesOnTheWayOutliveARestart(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Alone: true, Env: []string{admin.SecretEnv}})
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	transient := func(name string, arguments amqp.Table) {
		must(t, ch.ExchangeDeclare(name, "fanout", false, false, false, false, arguments))
	}
	transient("argument", amqp.Table{"alternate-exchange": "argument.rest"})
	transient("policy", nil)
	admin.LoginSays(t, b, "policy set rest ^policy$ alternate-exchange=policy.rest", 0)
	routed := []string{"argument", "policy"}
	for _, name := range routed {
		transient(name+".rest", nil)
		client.Declare(t, ch, name+".queue", nil)
		must(t, ch.QueueBind(name+".queue", "", name+".rest", false, nil))
		routedTopic(t, b, name, name)
	}
	transient("middle", amqp.Table{"alternate-exchange": "middle.rest"})
	transient("middle.rest", nil)
	must(t, ch.ExchangeBind("middle", "", "amq.fanout", false, nil))
	admin.CommandSays(t, b, "topic create events", 0)
	admin.CommandSays(t, b, "topic bind events middle.rest", 0)
	transient("unused", amqp.Table{"alternate-exchange": "argument.rest"})

	must(t, b.Kill())
	must(t, b.Start())
	producer, conn := client.Kafka(t, b), client.DialAMQP(t, b)
	for _, name := range routed {
		client.Produce(t, producer, &kgo.Record{Topic: name, Value: []byte("a")})
		admin.CommandSays(t, b, "topic show "+name+".queue", 0, "1 ready")
	}
	publishVia(t, conn, "amq.fanout", "", nil, 1, []string{"a"})
	admin.CommandSays(t, b, "topic show events", 0, "1 ready")
	expectRefusal(t, client.OpenChannel(t, conn).ExchangeDeclarePassive("unused", "fanout", false, false, false, false, nil), amqp.NotFound, "unused")
}

func TestARouteExchangeIsInUse(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := harness.Start(t, harness.Options{Alone: true, Env: []string{admin.SecretEnv}})
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	exists := func(name string) error {
		return client.OpenChannel(t, conn).ExchangeDeclarePassive(name, "fanout", true, true, false, false, nil)
	}
	loseLastBinding := func(name string) {
		client.Declare(t, ch, "mails", nil)
		must(t, ch.QueueBind("mails", "", name, false, nil))
		_, err := ch.QueueDelete("mails", false, false, false)
		must(t, err)
	}
	for _, name := range []string{"early", "late"} { // the second is named after the first question
		must(t, ch.ExchangeDeclare(name, "fanout", true, true, false, false, nil))
		routedTopic(t, b, name, name)
		loseLastBinding(name)
		must(t, exists(name))
		expectRefusal(t, client.OpenChannel(t, conn).ExchangeDelete(name, true, false), amqp.PreconditionFailed, "route.exchange")
	}
	admin.CommandSays(t, b, "topic delete late", 0)
	await(t, "the end of the auto-delete exchange", func() error {
		if exists("late") == nil {
			return errors.New("it exists")
		}
		return nil
	})
	must(t, exists("early"))
}
