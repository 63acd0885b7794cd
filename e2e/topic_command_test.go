package e2e

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

func TestOperatorCreatesBindsChangesAndDeletesATopic(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	conn := client.DialAMQP(t, b)
	admin.CommandSays(t, b, "topic create events retention.ms=60000 -partitions 2", 0,
		"created topic events: 2 partitions, ack.policy=retain, retention.ms=60000")
	admin.CommandSays(t, b, "topic bind events amq.topic order.#", 0, "bound")
	admin.CommandSays(t, b, "topic bind events amq.match -argument x-match=any -argument region=eu", 0, "bound")
	publishVia(t, conn, "amq.topic", "order.new", nil, 1, []string{"a", "b"})
	publishVia(t, conn, "amq.match", "", amqp.Table{"region": "eu"}, 1, []string{"c"})
	admin.CommandSays(t, b, "topic show events", 0,
		`bound to amq.topic with key "order.#"`, `{"region":"eu","x-match":"any"}`, "log 3 records", "Kafka no groups")

	admin.CommandSays(t, b, "topic unbind events amq.topic order.*", 1, "no binding")
	admin.CommandSays(t, b, "topic unbind events amq.topic order.#", 0, "unbound")
	admin.CommandSays(t, b, "topic unbind events amq.match -argument region=eu -argument x-match=any", 0, "unbound")
	publishVia(t, conn, "amq.topic", "order.new", nil, 1, []string{"unrouted"})
	for range 2 {
		admin.CommandSays(t, b, "topic set events retention.bytes=5000 -reset retention.ms -partitions 3", 0,
			"3 partitions, ack.policy=retain, retention.bytes=5000")
	}
	admin.CommandSays(t, b, "topic list", 0, "RECORDS events topic 3 retain 3")
	admin.CommandSays(t, b, "topic list -json", 0, `"settings":{"retention.bytes":"5000"}`)
	admin.CommandSays(t, b, "topic delete events", 0, "deleted topic events with 3 records")
	admin.CommandSays(t, b, "topic show events", 1, "no topic or queue 'events'")
}

func TestTopicAndGroupCommandsRefuseBadInputAndChangeNothing(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	admin.CommandSays(t, b, "topic create events -partitions 2", 0)
	_, err := client.OpenChannel(t, client.DialAMQP(t, b)).QueueDeclare("mine", false, false, true, false, nil)
	must(t, err)
	before, _ := admin.RunAtNode(t.Context(), b, "topic list -json")
	for line, says := range map[string]string{
		"topic create events":                              "exists already",
		"topic create amq.x":                               "reserved",
		"topic create other ack.policy=sometimes":          "sometimes",
		"topic create other -partitions 0":                 "'partitions' must be an integer",
		"topic create other -vhost absent":                 "no vhost 'absent'",
		"topic set events":                                 "'setting' is required",
		"topic set events retention":                       "NAME=VALUE",
		"topic set events retention.ms=1 retention.ms=2":   "twice",
		"topic set events retention.ms=1 -partitions 1":    "cannot have fewer",
		"topic set events retention.days=1 -partitions 3":  "retention.days",
		"topic set __claims retention.ms=1":                "internal topic",
		"topic delete __claims":                            "internal topic",
		"topic delete mine":                                "exclusive queue",
		"topic tail mine":                                  "exclusive queue",
		"topic tail events -from yesterday":                "'from' must be",
		"topic tail events -count many":                    "'count' must be",
		"topic bind events absent":                         "no exchange 'absent'",
		"topic bind events amq.match -argument x-match=no": "x-match",
		"group show absent":                                "absent",
		"group reset readers events":                       "'to' is missing",
		"group reset readers events -to -1":                "'to' must be",
		"group reset readers events -to 0 -partition 2":    "partitions 0 to 1",
		"group reset readers absent -to 0":                 "no topic or queue 'absent'",
	} {
		admin.CommandSays(t, b, line, 1, says)
	}
	admin.CommandSays(t, b, "topic bind events", 2, "TOPIC EXCHANGE [KEY]")
	admin.CommandSays(t, b, "topic list events", 2, "no arguments")
	admin.CommandSays(t, b, "group list -json", 0, `"groups":[]`)
	if after, _ := admin.RunAtNode(t.Context(), b, "topic list -json"); after != before {
		t.Errorf("the topics were %s and are %s", before, after)
	}
}

func TestTopicShowPutsTheThreeViewsSideBySide(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "orders", amqp.Table{"x-ack-policy": "retain"})
	client.PublishConfirmed(t, conn, "orders", client.Numbered("order", 5)...)
	must(t, client.Get(t, ch, "orders").Ack(false))
	client.Get(t, ch, "orders")
	admin.CommandSays(t, b, "group reset billing orders -to 1", 0, "0 - 1 4")
	client.DialPaho(t, b, "orders/#")
	admin.CommandSoonSays(t, b, "topic show orders", "queue orders: 1 partition, ack.policy=retain", "log 5 records",
		"AMQP 3 ready, 1 unacknowledged, 0 consumers", "Kafka group billing: lag 4, 0 members", "MQTT 1 session")
}

func TestAGroupGoesOnWhereItWasResetTo(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv, "POLYLOG_GROUP_INITIAL_DELAY=0s"}})
	admin.CommandSays(t, b, "topic create events", 0)
	client.PublishConfirmed(t, client.DialAMQP(t, b), "events", client.Numbered("event", 5)...)
	admin.CommandSays(t, b, "group reset readers events -to latest -dry-run", 0, "0 - 5 0", "nothing has changed")
	admin.CommandSays(t, b, "group show readers", 1)
	admin.CommandSays(t, b, "group reset readers events -to 2999-01-01T00:00:00Z", 0, "0 - 5 0")
	admin.CommandSays(t, b, "group reset readers events -to 2001-01-01T00:00:00+01:00", 0, "0 5 0 5")
	admin.CommandSays(t, b, "group reset readers events -to 3", 0, "0 0 3 2")

	client := client.Kafka(t, b, kgo.ConsumerGroup("readers"), kgo.ConsumeTopics("events"), kgo.ClientID("till\x1b[2J"),
		kgo.DisableAutoCommit())
	first := client.PollRecords(t.Context(), 1).Records()
	if len(first) != 1 || string(first[0].Value) != "event 3" {
		t.Fatalf("the group began with %v", first)
	}
	must(t, client.CommitRecords(t.Context(), first...))
	admin.CommandSays(t, b, "group show readers", 0, "group readers: 1 member", `"till\x1b[2J" at`, "events 0 4 5 1")
	admin.CommandSays(t, b, "group reset readers events -to earliest", 1, "till")
	admin.CommandSays(t, b, "group list", 0, "readers 1 1")
	client.Close()
	admin.CommandSoonSays(t, b, "group reset readers events -to earliest", "0 4 0 5")
}

func TestTailShowsMessagesAndTakesNone(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "jobs", nil)
	client.PublishConfirmed(t, conn, "jobs", "settled", "\x1b[2Jtext", "\xff")
	must(t, client.Get(t, ch, "jobs").Ack(false))
	admin.CommandSoonSays(t, b, "topic tail jobs -from 0 -count 2",
		"1 message left the log unseen", `0:1 20`, `8 bytes: "\x1b[2Jtext"`, "1 byte: base64:/w==")

	followed := make(chan error)
	go func() {
		followed <- admin.CheckCommand(t, b, "topic tail jobs -from 3 -count 1 -json", 0, `"offset":3`, `"key":"k"`)
	}()
	client.Produce(t, client.Kafka(t, b), &kgo.Record{Topic: "jobs", Key: []byte("k"), Value: []byte("late")})
	must(t, <-followed)
	if n := client.Ready(t, ch, "jobs"); n != 3 {
		t.Errorf("%d messages are ready", n)
	}
}
