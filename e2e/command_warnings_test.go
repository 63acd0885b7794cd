package e2e

import (
	"fmt"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

func TestCommandsSayWhatIsAtStake(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Alone: true, Env: []string{admin.SecretEnv}})
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	warnsOfNothing := func(line string) {
		t.Helper()
		if out, status := admin.RunAtNode(t.Context(), b, line); status != 0 || strings.Contains(out, "warning") {
			t.Errorf("polylog %s ends with %d:\n%s", line, status, out)
		}
	}

	client.Declare(t, ch, "orders", amqp.Table{"x-max-length": 2})
	warnsOfNothing("move orders -to-group billing")
	admin.LoginSays(t, b, "policy explain orders", 0, `ack-policy "retain" move "delete" (default)`, `max-length "none" move 2 (argument)`, `moved-to "billing"`)
	must(t, client.ExpectText(admin.CallAPI(t, b.HTTP, "GET queues/%2F/orders", ``), `"moved_to":"billing"`, `"ack_policy":"retain"`))
	client.PublishConfirmed(t, conn, "orders", "a", "b")
	warnsOfNothing("move orders -from-group billing -dry-run")
	client.PublishConfirmed(t, conn, "orders", "c")
	newAPIClient(t, b.All()).says(200, "POST topics/%2F/orders/move?from-group=billing&dry-run=true", "the oldest 1 of its 3 messages")
	admin.CommandSays(t, b, "move orders -from-group billing", 1, "the oldest 1 of its 3 messages are dropped", "-force")
	admin.CommandSays(t, b, "move orders -from-group billing -force", 0, "warning: the queue's max-length is 2", "the oldest 1 of its 3 messages are dropped")

	admin.LoginSays(t, b, "policy set keep ^orders$ ack-policy=retain", 0)
	admin.LoginSays(t, b, "policy set limit ^ord max-length=9 -priority 1", 0, "warning", "ack-policy=retain of the policy", "keep", "no longer applies to 1 queues")
	admin.LoginSays(t, b, "policy clear limit", 0)
	admin.LoginSays(t, b, "policy clear keep", 0, "warning", "ack-policy=retain of the policy", "no longer applies to 1 queues")

	admin.CommandSays(t, b, "topic create events route.exchange=shop", 0, `warning: there is no exchange "shop"`)
	admin.CommandSays(t, b, "topic show events", 0, `warning: there is no exchange "shop"`)
	must(t, ch.ExchangeDeclare("shop", "topic", false, false, false, false, nil))
	warnsOfNothing("topic set events route.key=topic")
	warnsOfNothing("topic bind events shop #")
	_, err := ch.QueueDeclare("replies", false, true, false, false, nil)
	must(t, err)
	admin.CommandSays(t, b, "topic bind replies shop #", 0, "warning", "a restart deletes it with this binding")
	admin.CommandSays(t, b, "topic set replies ack.policy=until-read", 0, "warning", "a restart deletes it with its records")
}

// Only AMQP applications bind again after a restart, so a topic keeps the exchanges that lead to
// it.
func TestBoundTopicKeepsItsTransientExchanges(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Alone: true, Env: []string{admin.SecretEnv}})
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	for _, name := range []string{"outer", "inner", "unneeded"} {
		must(t, ch.ExchangeDeclare(name, "fanout", false, false, false, false, nil))
	}
	must(t, ch.ExchangeBind("inner", "", "outer", false, nil))
	must(t, ch.ExchangeBind("outer", "", "inner", false, nil))
	client.Declare(t, ch, "mails", nil)
	must(t, ch.QueueBind("mails", "", "unneeded", false, nil))
	admin.CommandSays(t, b, "topic create events", 0)
	admin.CommandSays(t, b, "topic bind events inner", 0)
	for i := 1; i <= 2; i++ {
		must(t, b.Restart())
		publishVia(t, client.DialAMQP(t, b), "outer", "", nil, 1, []string{"event"})
		admin.CommandSays(t, b, "topic show events", 0, fmt.Sprint("log ", i, " record"))
	}
	err := client.OpenChannel(t, client.DialAMQP(t, b)).ExchangeDeclarePassive("unneeded", "fanout", false, false, false, false, nil)
	expectRefusal(t, err, amqp.NotFound, "unneeded")
}

func TestRoutedTopicKeepsTheTransientExchangesBehindItsOwn(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Alone: true, Env: []string{admin.SecretEnv}})
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	for _, name := range []string{"first", "second", "third"} {
		must(t, ch.ExchangeDeclare(name, "fanout", false, false, false, false, nil))
	}
	client.Declare(t, ch, "mails", nil)
	must(t, ch.ExchangeBind("second", "", "first", false, nil))
	must(t, ch.ExchangeBind("third", "", "second", false, nil))
	must(t, ch.QueueBind("mails", "", "third", false, nil))
	routedTopic(t, b, "events", "first")
	must(t, b.Restart())
	client.Produce(t, client.Kafka(t, b), &kgo.Record{Topic: "events", Value: []byte("a")})
	admin.CommandSoonSays(t, b, "topic show mails", "1 ready")
}

func TestCommandsSayWhatAReaderWillMiss(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Alone: true, Env: []string{admin.SecretEnv}})
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "orders", amqp.Table{"x-ack-policy": "until-read"})
	client.Declare(t, ch, "mails", deletesAtAck)
	admin.CommandSays(t, b, "move mails -to-group senders", 0)
	for _, name := range []string{"orders", "mails"} {
		admin.CommandSays(t, b, "group reset audit "+name+" -to earliest", 0)
		publishVia(t, conn, "", name, nil, 1, []string{"a", "b", "c"})
	}
	_, err := ch.QueuePurge("orders", false)
	must(t, err)
	admin.CommandSays(t, b, "topic set orders ack.policy=delete", 0, "loses 3 stored records (ack.policy), including 3 not yet read")
	admin.CommandSays(t, b, "group reset senders mails -to 2", 0)
	admin.CommandSays(t, b, "move mails -from-group senders -dry-run", 0, "removes 2 not yet read by other Kafka groups")
}
