package e2e

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// startBilling starts a broker whose queue "billing" and topic "paid" get the key "paid".
func startBilling(t *testing.T) (*harness.Broker, *amqp.Connection, *amqp.Channel) {
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}, Args: []string{"--set", "group.initial_delay=0s"}})
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "billing", amqp.Table{"x-max-length": 10, "x-overflow": "reject-publish"})
	must(t, ch.QueueBind("billing", "#", "amq.topic", false, nil))
	admin.CommandSays(t, b, "topic create paid route.exchange=amq.topic route.key=topic -partitions 2", 0)
	admin.CommandSays(t, b, "topic bind paid amq.topic #.paid", 0)
	must(t, b.Settle())
	return b, conn, ch
}

// expectBilled takes all of the queue's messages, each as "exchange/key:body".
func expectBilled(t *testing.T, b *harness.Broker, ch *amqp.Channel, want ...string) {
	t.Helper()
	must(t, b.Settle())
	for _, w := range want {
		d, _, err := ch.Get("billing", true)
		if got := d.Exchange + "/" + d.RoutingKey + ":" + string(d.Body); err != nil || got != w {
			t.Fatalf("the worker got %s (%v), want %s", got, err, w)
		}
	}
	client.ExpectEmpty(t, ch, "billing")
}

func joinBilling(t *testing.T, b *harness.Broker, topic, want string, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	member := client.Kafka(t, b, append(opts, kgo.ConsumerGroup("billing"), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit())...)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	rs := member.PollRecords(ctx, 1).Records()
	if len(rs) != 1 || string(rs[0].Value) != want {
		t.Fatalf("the group got %v, want %s", rs, want)
	}
	must(t, member.CommitRecords(ctx, rs...))
	return member
}

func TestKafkaTransactionsSpanACutoverAndItsRollback(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	b, _, ch := startBilling(t)
	producer, plain := client.Kafka(t, b, kgo.TransactionalID("shop")), client.Kafka(t, b)
	begin := func(value string) {
		must(t, producer.BeginTransaction())
		client.Produce(t, producer, client.Record("paid", 1, value))
	}
	begin("before")
	admin.MoveSays(t, b, "billing -to-group billing -topics paid -timeout 1s", 1, "is cut over, but", "still open")
	client.Produce(t, producer, client.Record("paid", 1, "after"))
	must(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	expectBilled(t, b, ch, "amq.topic/paid:before")
	admin.MoveSays(t, b, "billing -to-group billing -topics paid", 0, "already", `topic "paid", partition 1: continues at offset 1, 1 waiting`)
	member := joinBilling(t, b, "paid", "after", kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	admin.MoveSays(t, b, "billing -from-group billing -timeout 10ms", 1, "has members")
	member.Close()

	begin("read early")
	joinBilling(t, b, "paid", "read early").Close()
	admin.MoveSays(t, b, "billing -from-group billing -timeout 1s", 1, "an open Kafka transaction")
	must(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	begin("aborted")
	must(t, producer.EndTransaction(t.Context(), kgo.TryAbort))
	begin("open")
	client.Produce(t, plain, client.Record("paid", 1, "behind"))
	admin.MoveSays(t, b, "billing -from-group billing", 0, "copied 1 record")
	must(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	expectBilled(t, b, ch, "amq.topic/paid:behind", "amq.topic/paid:open")

	admin.CommandSays(t, b, "topic set paid -reset route.exchange -reset route.key", 0)
	admin.MoveSays(t, b, "billing -to-group billing -topics paid", 0)
	begin("unrouted") // its commit routes nothing, so the rollback must not pass over it
	admin.MoveSays(t, b, "billing -from-group billing -unrouted copy -timeout 1s", 1, "an open Kafka transaction")
	must(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	admin.MoveSays(t, b, "billing -from-group billing -unrouted copy", 0)
	expectBilled(t, b, ch, "/paid:unrouted")
}

func TestCutoverCoversMQTTAndProtectsTheTopic(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b, _, ch := startBilling(t)
	device := client.ConnectPaho(t, b, &paho.Connect{CleanStart: true})
	for _, level := range []string{"till", "paid", "billing"} { // the first level names the message's own topic
		admin.MoveSays(t, b, "billing -to-group billing -topics paid", 0)
		device.Send(&paho.Publish{Topic: level + "/paid", QoS: 1, Payload: []byte("1")})
		expectBilled(t, b, ch)
		if _, err := kadm.NewClient(client.Kafka(t, b)).DeleteTopic(t.Context(), "paid"); !errors.Is(err, kerr.PolicyViolation) {
			t.Errorf("deleting the topic: %v", err)
		}
		admin.MoveSays(t, b, "billing -from-group billing", 0)
		expectBilled(t, b, ch, "amq.topic/"+level+".paid:1")
	}
}

func TestQueueOfTheDefaultExchangeIsCutOverToACapture(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b, conn, ch := startBilling(t)
	admin.CommandSays(t, b, "topic create all capture.exchanges=.*", 0)
	client.Declare(t, ch, "other", nil)
	admin.MoveSays(t, b, "billing -to-group billing -topics all", 0)
	admin.CommandSays(t, b, "topic show billing", 0, "cut over to group billing with the topics all")
	client.PublishConfirmed(t, conn, "billing", "1", "2")
	client.PublishConfirmed(t, conn, "other", "3")
	expectBilled(t, b, ch)
	joinBilling(t, b, "all", "1").Close()
	admin.MoveSays(t, b, "billing -from-group billing -dry-run", 1, `routing key "other"`)
	admin.MoveSays(t, b, "billing -from-group billing -unrouted skip", 0, "copied 1 record to the queue, skipped 1")
	expectBilled(t, b, ch, "/billing:2")
}

func TestRollbackSkipsNoMessageWhoseRouteIsHidden(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b, conn, ch := startBilling(t)
	admin.CommandSays(t, b, "topic create all capture.exchanges=default|direct", 0)
	client.Declare(t, ch, "other", nil)
	must(t, ch.QueueBind("other", "other", "amq.direct", false, nil))
	admin.MoveSays(t, b, "billing -to-group billing -topics all,paid", 0)
	secret := strings.Repeat("s", 200)
	for _, exchange := range []string{"", "amq.direct"} { // only the first leads to the queue
		publishVia(t, conn, exchange, "other", amqp.Table{"BCC": []any{"billing", secret}}, 1, []string{"blind"})
	}
	client.PublishConfirmed(t, conn, "other", "foreign")
	client.ConnectPaho(t, b, &paho.Connect{CleanStart: true}).Send(&paho.Publish{Topic: "paid/till", QoS: 1, Payload: []byte("mqtt")})
	expectBilled(t, b, ch)
	for _, h := range client.FetchAll(t, b, "all")[0].Headers {
		if len(h.Value) >= len(secret) {
			t.Errorf("the header %s can hold the BCC keys: %q", h.Key, h.Value)
		}
	}
	admin.MoveSays(t, b, "billing -from-group billing", 1, "may have been routed to it by BCC")
	admin.MoveSays(t, b, "billing -from-group billing -unrouted skip", 0, "copied 2 records to the queue, skipped 2",
		"2 of the copied records may belong to other queues", `skipped 1 with exchange "amq.direct" and routing key "other"`)
	expectBilled(t, b, ch, "/other:blind", "/paid:mqtt")
}

func TestPartitionedServiceIsCutOverAndExtended(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b, conn, ch := startBilling(t)
	client.Declare(t, ch, "peer", nil)
	must(t, errors.Join(ch.QueueBind("peer", "parts-0", "amq.direct", false, nil), ch.QueueBind("billing", "parts-1", "amq.direct", false, nil)))
	admin.CommandSays(t, b, "topic create parts route.exchange=amq.direct route.key=topic-partition -partitions 2", 0)
	admin.MoveSays(t, b, "peer billing -to-group billing -topics parts", 0, `queue "peer" is moved`, `queue "billing" is moved`)
	producer := client.Kafka(t, b)
	for partition, key := range []string{"parts-0", "parts-1"} {
		admin.CommandSays(t, b, "topic bind parts amq.direct "+key, 0)
		publishVia(t, conn, "amq.direct", key, amqp.Table{"x-record-key": "same"}, 1, []string{key})
		client.Produce(t, producer, client.Record("parts", int32(partition), "produced"))
	}
	for _, r := range client.FetchAll(t, b, "parts") {
		if want := []string{"parts-0", "parts-1"}[r.Partition]; r.Offset == 0 && string(r.Value) != want {
			t.Errorf("partition %d begins with %s", r.Partition, r.Value)
		}
	}
	client.Produce(t, producer, client.Record("paid", 0, "first"))
	expectBilled(t, b, ch, "amq.topic/paid:first")
	member := joinBilling(t, b, "paid", "first")
	admin.MoveSays(t, b, "billing peer -to-group billing -topics parts,paid", 0)
	member.Close()
	awaitOutput(t, b, "queue list", 0, "billing classic cut-over 0 0 0 0 delete 4")
	admin.MoveSays(t, b, "billing -from-group billing", 1, `together with the queues "peer"`)
	admin.MoveSays(t, b, "peer billing -from-group billing", 0, "copied 4 records")
	client.Produce(t, producer, client.Record("parts", 1, "routed"))
	expectBilled(t, b, ch, "amq.direct/parts-1:parts-1", "amq.direct/parts-1:produced", "amq.direct/parts-1:routed")
}

func TestMovedQueueWithoutASubscriberIsAProblem(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	b, conn, _ := startBilling(t)
	admin.MoveSays(t, b, "billing -to-group billing", 0)
	publishVia(t, conn, "amq.topic", "paid", nil, 1, []string{"1"})
	member := joinBilling(t, b, "paid", "1")
	admin.AwaitAPI(t, b, "overview", `"moved-queue"`, `no member of group \"billing\" subscribes to \"billing\"`)
	member.AddConsumeTopics("billing")
	admin.AwaitMetric(t, `polylog_problems_by_kind{kind="moved-queue"}`, 0, b.All()...)
}

func TestCutoverNeedsPermissionsAndValidFlags(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := harness.Start(t, harness.Options{})
	run := func(line string, status int, words ...string) {
		t.Helper()
		admin.LoginSays(t, b, line, status, words...)
		must(t, b.Settle())
	}
	run("vhost add shop", 0)
	run("user add app -tags management", 0)
	run("permission set app ^app ^$ ^app -vhost shop", 0)
	admin.CallAPI(t, b.HTTP, "PUT queues/shop/app.jobs", `{"durable":true}`)
	for _, name := range []string{"app.events", "secret"} {
		run("topic create -vhost shop "+name, 0)
		run("topic bind -vhost shop "+name+" amq.direct "+name, 0)
	}
	const move, refused = "move app.jobs -vhost shop ", "refused for user 'app'"
	const asApp = move + "-user app -password-file - "
	for flags, words := range map[string]string{
		"-to-group app -topics app.events,secret": refused, "-to-group app -topics missing": refused,
		"-to-group other -topics app.events": refused, "-to-group app -topics app.missing": "app.missing",
		"-to-group app -topics app.events,": "separated by commas", "-to-group app -keep-offsets": "needs",
		"-to-group app -unrouted skip": "needs", "-from-group app -unrouted drop": "skip, copy",
		"-from-group app -unread keep": "needs", "app.more -to-group app": "several queues",
	} {
		run(asApp+flags, 1, words)
	}
	for _, permission := range []string{".* ^$ ^app", "^app ^$ .*"} { // configure or read alone
		run("permission set app "+permission+" -vhost shop", 0)
		run(asApp+"-to-group app -topics secret", 1, refused)
	}
	admin.CallAPI(t, b.HTTP, "PUT queues/shop/foreign", `{"durable":true}`)
	run(asApp+"foreign -to-group app -topics app.events", 1, refused)
	run(asApp+"-to-group app -topics app.events", 0)
	run(asApp+"-from-group app", 1, refused)
	run("permission set app ^app ^app|^amq.default$ ^app -vhost shop", 0)
	run(asApp+"-from-group app", 0)

	run(move+"-to-group app -topics app.events,secret", 0)
	run(asApp+"-from-group app -unrouted copy", 1, refused)
	run(asApp+"-from-group app -unrouted copy -topics app.events", 1, "name the same group and topics")
	run("vhost delete shop", 0)
}

// makeCutOver has a, b and c in an event topic, of which the group has read nothing.
func (m *meeting) makeCutOver() {
	m.make(false, false, nil).bindToTransient()
	m.send = func(body string) { publishVia(m.t, m.conn, m.queue, "", nil, 1, []string{body}) }
	m.groupTopic = m.expand("Q-events")
	m.mustRun("topic create Q-events")
	m.mustRun("topic bind Q-events Q")
	m.mustRun("move Q -to-group Q -topics Q-events")
	m.sendAll("abc")
	if m.operation == "limit" { // a rollback drops nothing, and waits for room
		m.end = func() {
			admin.MoveSays(m.t, m.b, m.expand("Q -from-group Q -timeout 10ms"), 1, "is still cut over")
			admin.LoginSays(m.t, m.b, m.expand("policy clear Q"), 0)
		}
	}
}

// cutOver is a column of featureTable. The consumers first take all that they can.
func (m *meeting) cutOver() string {
	m.take(10)
	m.mustRun("topic create Q-all capture.exchanges=.* capture.keys=^Q$")
	await(m.t, "the other nodes to learn of the polling worker", func() error {
		if plan, _ := admin.RunAtNode(m.t.Context(), m.b, m.expand("move Q -to-group Q -topics Q-all -dry-run")); strings.Contains(plan, "and no consumer") {
			return errors.New(plan)
		}
		return nil
	})
	m.run("move Q -to-group Q -topics Q-all -timeout 100ms") // it stays if the backlog does not drain
	if admin.CheckCommand(m.t, m.b, m.expand("topic show Q"), 0, m.expand("with the topics Q-all")) != nil {
		return "no"
	}
	return "ok"
}
