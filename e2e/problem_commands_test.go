package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/gateway/cli"
)

var printedCommand = regexp.MustCompile(`'polylog ([^']+)'`)

// The page of problems is generated from their table. A command that lacks its arguments there gets
// them from this test.
func TestEachCommandOfAProblemRuns(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../docs/reference/problems.md")
	must(t, err)
	b, _ := startEvents(t)
	for _, line := range []string{"exchange pair events -topic-per key", "group reset stale billing -to earliest", "topic create gone"} {
		admin.LoginSays(t, b, line, 0)
	}
	placeholders := strings.NewReplacer("delete GROUP", "delete stale", "QUEUE", "shipping", "GROUP", "shipping", "TOPIC", "gone", "SETTING", "share.delivery.count.limit")
	arguments := map[string]string{
		"topic set": "billing route.warn=false", "topic show": "billing", "queue peek": "billing", "limit set": "max-queues 100",
		"exchange pair": "events -topic-per key", "exchange unpair": "amq.direct", "move -from-group": "shipping shipping",
		"link pause": "missing", "import": "missing.json",
	}
	// These need a cluster, a bucket, a link or an import. They must get as far as saying so.
	needsMore := regexp.MustCompile(`^(cluster status|tier|link pause|import( forget|$)|exchange unpair|queue redrive __undelivered|queue delete|move -from-group)`)
	var commands []string
	for _, found := range regexp.MustCompile("['`]polylog ([^'`]+)['`]").FindAllStringSubmatch(string(page), -1) {
		if !slices.Contains(commands, found[1]) && !strings.Contains(found[1], "…") {
			commands = append(commands, found[1])
		}
	}
	for _, command := range commands {
		line := placeholders.Replace(command) + " " + arguments[command] + " -http " + b.HTTP
		if out, status := runWithInput(t, "", strings.Fields(line)...); status != cli.ExitOK && (status != cli.ExitFailed || !needsMore.MatchString(command)) {
			t.Errorf("polylog %s ends with %d: %s", line, status, out)
		}
	}
	if len(commands) < 20 {
		t.Errorf("only these commands were found: %q", commands)
	}
}

// A service has replaced its AMQP worker with a consumer group, without a move. The worker stopped
// in the middle of a burst, and the group has started at the end, and committed in only one topic.
func TestTheAdviceForAnOmittedMoveHandlesEachMessageOnce(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	b, ch := startEvents(t)
	must(t, ch.QueueBind("billing", "order.new", "events", false, nil))
	admin.LoginSays(t, b, "exchange pair events -topic-per key", 0)
	must(t, ch.Tx())
	publish := func(key string, bodies ...string) {
		for _, body := range bodies {
			must(t, ch.Publish("events", key, false, false, amqp.Publishing{Body: []byte(body)}))
		}
		must(t, ch.TxCommit())
	}
	publish("order.new", "worker's 1", "worker's 2", "waiting")
	for range 2 {
		must(t, client.Get(t, ch, "billing").Ack(false))
	}
	start := func() *kgo.Client {
		defer time.Sleep(10 * time.Second)
		return client.Kafka(t, b, kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("order.paid"), kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()))
	}
	publish("order.paid", "before the start")
	start().Close()
	publish("order.paid", "before the first commit")
	client.Produce(t, client.Kafka(t, b), &kgo.Record{Topic: "order.paid", Value: []byte("from a fast clock"), Timestamp: time.Now().Add(time.Minute)})
	member := start()
	client.Produce(t, client.Kafka(t, b), client.Record("order.paid", 0, "produced"))
	must(t, ch.Publish("", "billing", false, false, amqp.Publishing{Body: []byte("twin")}))
	publish("order.paid", "twin")
	for got := 0; got < 2; {
		got += member.PollFetches(t.Context()).NumRecords()
	}
	must(t, member.CommitUncommittedOffsets(t.Context()))
	admin.AwaitAPI(t, b, "overview", `\"billing\" in vhost \"/\" has no consumer, while the group \"billing\" reads`)
	status, _ := runWithInput(t, "", "status", "-json", "-http", b.HTTP)
	var report struct{ Problems []json.RawMessage }
	if json.Unmarshal([]byte(status), &report); len(report.Problems) != 1 {
		t.Fatalf("another service's queue is reported: %s", status)
	}
	member.Close()
	publish("order.paid", "while stopped")
	admin.LoginSays(t, b, "move billing -to-group billing -topics auto", 1, "-unread queued")
	admin.LoginSays(t, b, `policy set ttl ^billing$ {"message-ttl":600000}`, 0)
	admin.LoginSays(t, b, "move billing -to-group billing -topics auto -unread queued", 1, "has a TTL", `"order.new"`)
	admin.LoginSays(t, b, "policy clear ttl", 0)
	for _, found := range printedCommand.FindAllStringSubmatch(string(report.Problems[0]), -1) {
		admin.LoginSays(t, b, strings.NewReplacer("QUEUE", "billing", "GROUP", "billing").Replace(found[1]), 0)
	}
	publish("order.new", "afterwards")
	member = client.Kafka(t, b, kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("order.new", "order.paid"))
	var got []string
	for !slices.Contains(got, "afterwards") || !slices.Contains(got, "while stopped") {
		member.PollFetches(t.Context()).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	if slices.Sort(got); fmt.Sprint(got) != "[afterwards waiting while stopped]" {
		t.Errorf("the group gets %q", got)
	}
	for _, want := range []string{"before the start", "before the first commit", "from a fast clock", "twin"} {
		if d := client.Get(t, ch, "billing"); string(d.Body) != want || want == "twin" && d.Exchange != "" {
			t.Errorf("the queue has %q, want %q", d.Body, want)
		}
	}
	client.ExpectEmpty(t, ch, "billing")
}

// The group's offset was removed while it was stopped, so it has continued at the end.
func TestTheAdviceForAnOmittedMoveDropsNothingAfterAGap(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	b, ch := startEvents(t)
	admin.LoginSays(t, b, "exchange pair events -topic-per key", 0)
	must(t, ch.Tx())
	publish := func(body string) {
		must(t, ch.Publish("events", "order.paid", false, false, amqp.Publishing{Body: []byte(body)}))
		must(t, ch.TxCommit())
	}
	member := client.Kafka(t, b, kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("order.paid"))
	time.Sleep(10 * time.Second)
	publish("handled")
	member.PollFetches(t.Context())
	must(t, member.CommitUncommittedOffsets(t.Context()))
	member.Close()
	publish("removed")
	publish("skipped")
	must(t, ch.Publish("", "billing", false, false, amqp.Publishing{Body: []byte("direct")}))
	must(t, ch.TxCommit())
	const move = "move billing -to-group billing -topics auto -unread queued"
	admin.LoginSays(t, b, move+" -dry-run", 0, "keeps 1 messages")

	var below kadm.Offsets
	below.AddOffset("order.paid", 0, 2, -1)
	removed, err := kadm.NewClient(client.Kafka(t, b)).DeleteRecords(t.Context(), below)
	must(t, errors.Join(err, removed.Error()))
	admin.LoginSays(t, b, "group reset billing order.paid -to latest", 0)
	admin.LoginSays(t, b, move, 1, "has already removed", "-unread keep")
	admin.LoginSays(t, b, "move billing -to-group billing -topics auto -unread keep", 0, "has 4 messages")
}
