package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// checkCommand compares a command's exit status, and looks for words in its output. Runs of white
// space count as one blank.
func checkCommand(t *testing.T, b *harness.Broker, line string, want int, words ...string) error {
	out, status := runAtNode(t.Context(), b, line)
	flat := strings.Join(strings.Fields(out), " ")
	if status != want || slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(flat, w) }) {
		return fmt.Errorf("polylog %s should end with %d and say %q. It ends with %d:\n%s", line, want, words, status, out)
	}
	return nil
}

func commandSays(t *testing.T, b *harness.Broker, line string, want int, words ...string) {
	t.Helper()
	must(t, checkCommand(t, b, line, want, words...))
}

func commandSoonSays(t *testing.T, b *harness.Broker, line string, words ...string) {
	t.Helper()
	await(t, "the output of a command", func() error { return checkCommand(t, b, line, 0, words...) })
}

func TestOperatorCreatesBindsChangesAndDeletesATopic(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{httpSecretEnv}})
	conn := dialAMQP(t, b)
	commandSays(t, b, "topic create events retention.ms=60000 -partitions 2", 0,
		"created topic events: 2 partitions, ack.policy=retain, retention.ms=60000")
	commandSays(t, b, "topic bind events amq.topic order.#", 0, "bound")
	commandSays(t, b, "topic bind events amq.match -argument x-match=any -argument region=eu", 0, "bound")
	publishVia(t, conn, "amq.topic", "order.new", nil, 1, []string{"a", "b"})
	publishVia(t, conn, "amq.match", "", amqp.Table{"region": "eu"}, 1, []string{"c"})
	commandSays(t, b, "topic show events", 0,
		`bound to amq.topic with key "order.#"`, `{"region":"eu","x-match":"any"}`, "log 3 records", "Kafka no groups")

	commandSays(t, b, "topic unbind events amq.topic order.*", 1, "no binding")
	commandSays(t, b, "topic unbind events amq.topic order.#", 0, "unbound")
	commandSays(t, b, "topic unbind events amq.match -argument region=eu -argument x-match=any", 0, "unbound")
	publishVia(t, conn, "amq.topic", "order.new", nil, 1, []string{"unrouted"})
	for range 2 {
		commandSays(t, b, "topic set events retention.bytes=5000 -reset retention.ms -partitions 3", 0,
			"3 partitions, ack.policy=retain, retention.bytes=5000")
	}
	commandSays(t, b, "topic list", 0, "RECORDS events topic 3 retain 3")
	commandSays(t, b, "topic list -json", 0, `"settings":{"retention.bytes":"5000"}`)
	commandSays(t, b, "topic delete events", 0, "deleted topic events with 3 records")
	commandSays(t, b, "topic show events", 1, "no topic or queue 'events'")
}

func TestTopicAndGroupCommandsRefuseBadInputAndChangeNothing(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{httpSecretEnv}})
	commandSays(t, b, "topic create events -partitions 2", 0)
	_, err := openChannel(t, dialAMQP(t, b)).QueueDeclare("mine", false, false, true, false, nil)
	must(t, err)
	before, _ := runAtNode(t.Context(), b, "topic list -json")
	for line, says := range map[string]string{
		"topic create events":                              "exists already",
		"topic create amq.x":                               "reserved",
		"topic create other ack.policy=sometimes":          "sometimes",
		"topic create other -partitions 0":                 "'partitions' must be an integer",
		"topic create other -vhost absent":                 "no vhost 'absent'",
		"topic set events":                                 "'setting' is missing",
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
		commandSays(t, b, line, 1, says)
	}
	commandSays(t, b, "topic bind events", 2, "TOPIC EXCHANGE [KEY]")
	commandSays(t, b, "topic list events", 2, "no arguments")
	commandSays(t, b, "group list -json", 0, `"groups":[]`)
	if after, _ := runAtNode(t.Context(), b, "topic list -json"); after != before {
		t.Errorf("the topics were %s and are %s", before, after)
	}
}

func TestTopicShowPutsTheThreeViewsSideBySide(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{httpSecretEnv}})
	conn := dialAMQP(t, b)
	ch := openChannel(t, conn)
	declare(t, ch, "orders", amqp.Table{"x-ack-policy": "retain"})
	publishConfirmed(t, conn, "orders", numbered("order", 5)...)
	must(t, get(t, ch, "orders").Ack(false))
	get(t, ch, "orders")
	commandSays(t, b, "group reset billing orders -to 1", 0, "0 - 1 4")
	dialPaho(t, b, "orders/#")
	commandSoonSays(t, b, "topic show orders", "queue orders: 1 partition, ack.policy=retain", "log 5 records",
		"AMQP 3 ready, 1 unacknowledged, 0 consumers", "Kafka group billing: lag 4, 0 members", "MQTT 1 session")
}

func TestAGroupGoesOnWhereItWasResetTo(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{httpSecretEnv, "POLYLOG_GROUP_INITIAL_DELAY=0s"}})
	commandSays(t, b, "topic create events", 0)
	publishConfirmed(t, dialAMQP(t, b), "events", numbered("event", 5)...)
	commandSays(t, b, "group reset readers events -to latest -dry-run", 0, "0 - 5 0", "nothing has changed")
	commandSays(t, b, "group show readers", 1)
	commandSays(t, b, "group reset readers events -to 2999-01-01T00:00:00Z", 0, "0 - 5 0")
	commandSays(t, b, "group reset readers events -to 2001-01-01T00:00:00+01:00", 0, "0 5 0 5")
	commandSays(t, b, "group reset readers events -to 3", 0, "0 0 3 2")

	client := kafkaClient(t, b, kgo.ConsumerGroup("readers"), kgo.ConsumeTopics("events"), kgo.ClientID("till\x1b[2J"),
		kgo.DisableAutoCommit())
	first := client.PollRecords(t.Context(), 1).Records()
	if len(first) != 1 || string(first[0].Value) != "event 3" {
		t.Fatalf("the group began with %v", first)
	}
	must(t, client.CommitRecords(t.Context(), first...))
	commandSays(t, b, "group show readers", 0, "group readers: 1 member", `"till\x1b[2J" at`, "events 0 4 5 1")
	commandSays(t, b, "group reset readers events -to earliest", 1, "till")
	commandSays(t, b, "group list", 0, "readers 1 1")
	client.Close()
	commandSoonSays(t, b, "group reset readers events -to earliest", "0 4 0 5")
}

func TestTailShowsMessagesAndTakesNone(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{httpSecretEnv}})
	conn := dialAMQP(t, b)
	ch := openChannel(t, conn)
	declare(t, ch, "jobs", nil)
	publishConfirmed(t, conn, "jobs", "settled", "\x1b[2Jtext", "\xff")
	must(t, get(t, ch, "jobs").Ack(false))
	commandSoonSays(t, b, "topic tail jobs -from 0 -count 2",
		"1 message left the log unseen", `0:1 20`, `8 bytes: "\x1b[2Jtext"`, "1 byte: base64:/w==")

	followed := make(chan error)
	go func() {
		followed <- checkCommand(t, b, "topic tail jobs -from 3 -count 1 -json", 0, `"offset":3`, `"key":"k"`)
	}()
	produce(t, kafkaClient(t, b), &kgo.Record{Topic: "jobs", Key: []byte("k"), Value: []byte("late")})
	must(t, <-followed)
	if n := ready(t, ch, "jobs"); n != 3 {
		t.Errorf("%d messages are ready", n)
	}
}
