package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// startEvents starts a broker whose queues "billing" and "shipping" get the event "order.paid".
func startEvents(t *testing.T) (*harness.Broker, *amqp.Channel) {
	b := harness.Start(t, harness.Options{Alone: true, Args: []string{"--set", "group.initial_delay=0s"}})
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	redeployEvents(t, ch, "billing", "shipping")
	return b, ch
}

// redeployEvents recreates the exchange "events", and binds some queues.
func redeployEvents(t *testing.T, ch *amqp.Channel, queues ...string) {
	must(t, ch.ExchangeDelete("events", false, false))
	must(t, ch.ExchangeDeclare("events", "topic", true, false, false, false, nil))
	for _, name := range queues {
		client.Declare(t, ch, name, nil)
		must(t, ch.QueueBind(name, "order.paid", "events", false, nil))
	}
}

func TestPairingCoversLaterTopicsAndIsExported(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b, ch := startEvents(t)
	must(t, ch.QueueBind("billing", "order.*", "events", false, nil))
	must(t, ch.QueueBind("shipping", "order.paid", "amq.direct", false, nil))
	admin.LoginSays(t, b, "exchange pair events amq.direct -topic-per key", 1, "both need the topic")
	admin.LoginSays(t, b, "exchange pair events -topic-per key -dry-run", 0, "would create order.paid", `warning: the wildcard "order.*"`)
	admin.LoginSays(t, b, "move billing -to-group billing -topics auto", 1, "matches no paired topic")
	admin.LoginSays(t, b, "exchange pair events -topic-per key -match ^order -partitions 2 record.key=message-id retention.ms=-1", 0, "created order.paid")
	admin.LoginSays(t, b, "move billing -to-group billing -topics auto", 0, `topic "order.paid"`)
	admin.LoginSays(t, b, "exchange unpair events", 1, `queue "billing" is cut over`)

	client.Produce(t, client.Kafka(t, b, kgo.AllowAutoTopicCreation()), client.Record("order.new", 0, "1"))
	expectBilled(t, b, ch, "events/order.new:1")
	admin.AwaitAPI(t, b, "overview", `lacks the paired topic \"order.new\"`)
	admin.AwaitAPI(t, b, "polylog/exchanges/%2F/events/pairing", `"lacking":["order.new"]`, `{"queues":["shipping"],"ready":0}`)

	admin.LoginSays(t, b, "move billing -to-group billing -topics auto", 1, "has not read 1")
	admin.LoginSays(t, b, "move billing -to-group billing -topics auto -unread skip", 0, `topic "order.new", partition 0: continues at offset 1`)

	file := admin.CallAPI(t, b.HTTP, "GET definitions/%2F", ``)
	must(t, client.ExpectText(file, "the cutover of queue"))
	admin.LoginSays(t, b, "vhost add copy", 0)
	for range 2 {
		admin.CallAPI(t, b.HTTP, "POST definitions/copy", file)
	}
	admin.LoginSays(t, b, "topic show order.new -vhost copy", 0, "2 partitions", "retention.ms=-1, route.exchange=events", "bound to events")
	admin.LoginSays(t, b, "topic create order.later -vhost copy", 0, "record.key=message-id")

	admin.LoginSays(t, b, "move billing -from-group billing -topics auto", 0)
	admin.AwaitAPI(t, b, "polylog/exchanges/%2F/events/pairing", `"services":[{"queues":["billing"],"ready":0},`)
	admin.LoginSays(t, b, "exchange unpair events -dry-run", 0, "would be unpaired")
	admin.LoginSays(t, b, "exchange unpair events", 0, "from 2 topics", `warning: without the pairing, group "billing"`, "remaining queues do not get")
	client.ExpectFetched(t, b, "order.new", 0, []string{"1"})
}

func TestPairingKeepsToItsCreatorsPermissions(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b, ch := startEvents(t)
	admin.CallAPI(t, b.HTTP, "PUT users/ann", `{"password":"sesame","tags":"management"}`)
	grant := func(configure, write, read string) {
		admin.CallAPI(t, b.HTTP, "PUT permissions/%2F/ann", fmt.Sprintf(`{"configure":%q,"write":%q,"read":%q}`, configure, write, read))
	}
	const pair, both = "exchange pair events -topic-per key -user ann -password-file -", "events|order"
	for _, narrow := range [][3]string{{"events", both, both}, {both, "events", both}, {both, "order", both}, {both, both, "events"}, {both, both, "order"}} {
		grant(narrow[0], narrow[1], narrow[2])
		admin.LoginSays(t, b, pair, 1, "refused")
	}
	grant("order", both, both)
	admin.LoginSays(t, b, pair+" -match order", 1, "only an administrator")
	must(t, ch.ExchangeDeclare("private", "topic", true, false, false, false, nil))
	admin.LoginSays(t, b, pair+" private", 1, "refused")
	admin.LoginSays(t, b, pair, 0, "created order.paid")
	admin.LoginSays(t, b, "move billing -to-group billing -topics auto", 0)
	guest := kadm.NewClient(client.Kafka(t, b, kgo.SASL(plain.Auth{User: "guest", Pass: "guest"}.AsMechanism())))
	hidden := kadm.NewACLs().Deny("User:ann").DenyHosts("*").Topics("billing").ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpAll)
	created, err := guest.CreateACLs(t.Context(), hidden)
	must(t, err)
	must(t, created[0].Err)
	admin.LoginSays(t, b, "exchange unpair events -user ann -password-file -", 1, "because a queue is cut over")
	admin.LoginSays(t, b, "move billing -from-group billing", 0)
	redeployEvents(t, ch)
	admin.AwaitAPI(t, b, "polylog/exchanges/%2F/events/pairing", `"bound":true`)
	grant("order", both, "order")
	redeployEvents(t, ch)
	admin.AwaitAPI(t, b, "polylog/exchanges/%2F/events/pairing", `"bound":false`)
	admin.AwaitAPI(t, b, "overview", `user \"ann\", who paired it, lacks the permissions`)
}

func TestHalfConnectedTopicsAreReportedWithoutAPairing(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	b, ch := startEvents(t)
	for _, line := range []string{"order.paid", "keyless route.exchange=events", "quiet.read route.exchange=events", "quiet.intended route.warn=false"} {
		admin.LoginSays(t, b, "topic create "+line, 0)
		admin.LoginSays(t, b, "topic bind "+strings.Fields(line)[0]+" events #", 0)
	}
	admin.LoginSays(t, b, "group reset audit quiet.read -to earliest", 0)
	admin.LoginSays(t, b, "move billing -to-group billing -topics order.paid", 0, `has no route.exchange, so queue "shipping"`)
	admin.LoginSays(t, b, "move billing -from-group billing -dry-run", 0, `has no route.exchange, so queue "billing"`)
	producer := client.Kafka(t, b)
	for _, name := range []string{"quiet.read", "quiet.intended", "order.paid", "keyless"} {
		client.Produce(t, producer, client.Record(name, 0, "1"), client.Record(name, 0, "2"))
	}
	admin.AwaitAPI(t, b, "overview", `the queue \"shipping\" of exchange \"events\" did not get 2 records`, `\"keyless\" in vhost \"/\" found no queue for 2`)
	if overview := admin.CallAPI(t, b.HTTP, "GET overview", ``); strings.Contains(overview, "quiet.") {
		t.Errorf("a harmless topic is reported: %s", overview)
	}
	redeployEvents(t, ch, "shipping")
	admin.AwaitAPI(t, b, "overview", "was changed or removed since", `\"quiet.read\" in vhost \"/\", which a consumer group reads, lost its binding`)
}

func TestStoppedGroupShowsItsMissedRecords(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b, ch := startEvents(t)
	admin.LoginSays(t, b, "topic set billing ack.policy=delete", 0)
	client.PublishConfirmed(t, client.DialAMQP(t, b), "billing", "0", "1", "2", "3", "4")
	admin.LoginSays(t, b, "group reset audit billing -to 1", 0)
	getWithoutAck(t, ch, "billing", 4)
	for _, line := range []string{"group show audit", "group list", "topic show billing"} {
		await(t, line, func() error { return admin.CheckLogin(t, b, line, 0, "(3 missed)") })
	}
	admin.AwaitAPI(t, b, "polylog/topics/%2F/billing/offsets", `"committed":1,"lag":1,"missed":3`)
}

func TestPairingBeyondAQuotaChangesNothing(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b, ch := startEvents(t)
	must(t, ch.QueueBind("billing", "order.new", "events", false, nil))
	admin.LoginSays(t, b, "limit set max-partitions -1", 0) // no limit, as in RabbitMQ
	admin.LoginSays(t, b, "limit set max-partitions 4", 0)
	for _, flag := range []string{" -dry-run", ""} {
		admin.LoginSays(t, b, "exchange pair events -topic-per key -partitions 3"+flag, 1, "2 new topics with 6 partitions", "max-partitions")
	}
	admin.LoginSays(t, b, "exchange unpair events", 1, "is not paired")
	admin.LoginSays(t, b, "exchange pair events -topic-per key -partitions 2", 0, "created order.new", "created order.paid")
	admin.LoginSays(t, b, "exchange pair events", 0)
}

func TestAnInvalidRequestPairsNoneOfSeveralExchanges(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b, ch := startEvents(t)
	must(t, ch.QueueBind("billing", "invoice", "amq.direct", false, nil))
	const pair = "exchange pair amq.direct events -topic-per key "
	refuses := func(more string, words ...string) {
		t.Helper()
		admin.LoginSays(t, b, pair+more+" -dry-run", 1, words...)
		admin.LoginSays(t, b, pair+more, 1, words...)
		admin.LoginSays(t, b, "exchange unpair amq.direct", 1, "is not paired")
		admin.LoginSays(t, b, "topic show invoice", 1)
	}
	admin.LoginSays(t, b, "limit set max-partitions 4", 0)
	refuses("-partitions 3", "2 new topics with 6 partitions", "max-partitions")
	refuses("missing", "missing")
	must(t, ch.QueueBind("billing", "__undelivered", "amq.topic", false, nil))
	refuses("amq.topic", "__undelivered")
	admin.LoginSays(t, b, pair+"-partitions 2", 0, "created invoice", "created order.paid")
	admin.LoginSays(t, b, pair, 0)
}

func TestRollbackWaitsForAStaleSession(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	sim.Test(t)
	b, ch := startEvents(t)
	admin.LoginSays(t, b, "exchange pair events -topic-per key", 0)
	admin.LoginSays(t, b, "move billing -to-group billing -topics auto", 0)
	client.Produce(t, client.Kafka(t, b), client.Record("order.paid", 0, "1"), client.Record("order.paid", 0, "2"))
	// A static member does not leave its group when it stops.
	joinBilling(t, b, "order.paid", "1", kgo.InstanceID("stale"), kgo.SessionTimeout(15*time.Second)).Close()
	admin.LoginSays(t, b, "move billing -from-group billing -timeout 2s", 1, "has members", "session timeout")
	admin.LoginSays(t, b, "move billing -from-group billing", 0, "copied 1 record")
	expectBilled(t, b, ch, "events/order.paid:2")
}

func TestPairingSuppliesAMissingContentType(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b, ch := startEvents(t)
	admin.LoginSays(t, b, "exchange pair events -topic-per key", 0, "add content.type=TYPE")
	admin.LoginSays(t, b, "exchange pair events content.type="+strings.Repeat("a", 256), 1, "255")
	admin.LoginSays(t, b, "exchange pair events content.type=application/json", 0, "changed order.paid")
	admin.LoginSays(t, b, "topic set billing content.type=text/plain", 0)
	typed, producer := client.Record("order.paid", 0, "2"), client.Kafka(t, b)
	typed.Headers = []kgo.RecordHeader{{Key: "content-type", Value: []byte("text/xml")}}
	client.Produce(t, producer, client.Record("order.paid", 0, "1"), typed)
	client.Produce(t, producer, client.Record("billing", 0, "3"))
	client.PublishConfirmed(t, client.DialAMQP(t, b), "billing", "4")
	for _, want := range []string{"application/json", "text/xml", "text/plain", ""} {
		if d := client.Get(t, ch, "billing"); d.ContentType != want {
			t.Errorf("message %s has the content type %q, want %q", d.Body, d.ContentType, want)
		}
	}
}

func TestMoveWarnsOfDelayQueuesAndPendingRetries(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b, ch := startEvents(t)
	client.Declare(t, ch, "wait", amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "billing", "x-message-ttl": 3600000})
	client.Declare(t, ch, "each", amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "billing"})
	client.PublishConfirmed(t, client.DialAMQP(t, b), "wait", "1", "2")
	must(t, ch.Publish("", "each", false, false, amqp.Publishing{Expiration: "3600000", DeliveryMode: amqp.Persistent}))
	client.AwaitReady(t, ch, "each", 1)
	admin.LoginSays(t, b, "exchange pair events -topic-per key", 0)
	admin.LoginSays(t, b, "move billing -to-group billing -dry-run", 0, `"wait" has up to 2 pending retries`, "the group gets them")
	admin.LoginSays(t, b, "move billing -to-group billing -topics auto", 0, `"each" has up to 1 pending`, "keep its consumers running")
	if answer := admin.CallAPI(t, b.HTTP, "POST polylog/topics/%2F/shipping/move?to-group=shipping", ``); strings.Contains(answer, "delay queue") {
		t.Errorf("another service's retries are reported: %s", answer)
	}
	admin.LoginSays(t, b, "move each -to-group each -dry-run", 0, "looks like a delay queue")
	admin.LoginSays(t, b, "move wait -to-group wait", 0, "looks like a delay queue")
}
