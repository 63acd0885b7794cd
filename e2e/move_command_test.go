package e2e

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/gateway/cli"
)

// runAtNode runs a command line of polylog against a broker, and returns its output and exit
// status.
func runAtNode(ctx context.Context, b *harness.Broker, line string) (string, int) {
	var out bytes.Buffer
	args := append(strings.Fields(line), "-http", b.HTTP, "-secret", httpSecret)
	status := cli.Run(ctx, cli.Env{Stdout: &out, Stderr: &out}, args)
	return out.String(), status
}

func moveSays(t *testing.T, b *harness.Broker, line string, want int, words ...string) {
	t.Helper()
	out, status := runAtNode(t.Context(), b, "move "+line)
	if status != want || slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(out, w) }) {
		t.Fatalf("polylog move %s should end with %d and say %q. It ends with %d:\n%s", line, want, words, status, out)
	}
}

func TestOperatorMovesAQueueToAGroupAndBack(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{httpSecretEnv}, Args: []string{"--set", "group.initial_delay=0s"}})
	conn := dialAMQP(t, b)
	ch := openChannel(t, conn)
	declare(t, ch, "orders", amqp.Table{"x-max-length": 3, "x-overflow": "reject-publish"})
	must(t, ch.QueueBind("orders", "", "amq.fanout", false, nil))
	must(t, ch.Qos(1, 0, false))
	deliveries, err := ch.Consume("orders", "", false, false, false, false, nil)
	must(t, err)
	publishConfirmed(t, conn, "orders", "0", "1")
	held := next(t, deliveries)
	moveSays(t, b, "orders -to-group billing -dry-run", 0, "would be moved", "offset 1, 1 waiting", `1 held by "amqp `)
	moveSays(t, b, "orders -to-group billing -timeout 10ms", 1, "is not moved", `1 held by "amqp `, "channel 1")
	queueSays(t, b, "pause orders", 0, "is paused", "1 held by")
	must(t, held.Ack(false))
	moveSays(t, b, "orders -to-group billing", 0, `is moved to group "billing"`, "offset 1, 1 waiting")
	moveSays(t, b, "orders -to-group billing -json", 0, `"already":true`, `"offset":1`)
	must(t, b.Settle())
	publishVia(t, conn, "amq.fanout", "", nil, 1, []string{"2", "3", "4", "5"}) // beyond the length limit

	member := kafkaClient(t, b, kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.ClientID("biller"),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()), kgo.DisableAutoCommit())
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for _, want := range []string{"1", "2", "3"} {
		rs := member.PollRecords(ctx, 1).Records()
		if len(rs) != 1 || string(rs[0].Value) != want {
			t.Fatalf("the group got %v, want %s", rs, want)
		}
		must(t, member.CommitRecords(ctx, rs...))
	}
	if n := ready(t, ch, "orders"); n != 2 {
		t.Errorf("%d messages are ready, and the group has 2 to go", n)
	}
	_, err = openChannel(t, conn).QueuePurge("orders", false)
	if e, ok := errors.AsType[*amqp.Error](err); !ok || e.Code != amqp.PreconditionFailed {
		t.Errorf("purging a moved queue: %v", err)
	}
	moveSays(t, b, "orders -from-group billing", 1, "has members", `"biller"`)
	member.Close()
	moveSays(t, b, "orders -from-group billing -dry-run", 0, "would be moved back", "offset 4, 2 waiting")
	moveSays(t, b, "orders -from-group billing", 0, "is moved back", "offset 4, 2 waiting")
	if d := next(t, deliveries); string(d.Body) != "4" || d.Redelivered {
		t.Errorf("the consumer got %s, redelivered: %v", d.Body, d.Redelivered)
	}
}

func TestASecondQueueMovesToARunningGroup(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{httpSecretEnv}, Args: []string{"--set", "group.initial_delay=0s"}})
	conn := dialAMQP(t, b)
	ch := openChannel(t, conn)
	for group, balancer := range map[string]kgo.GroupBalancer{"eager": kgo.RangeBalancer(), "cooperative": kgo.CooperativeStickyBalancer()} {
		first, second := group+"-first", group+"-second"
		join := func(client, queue string) *kgo.Client {
			return kafkaClient(t, b, kgo.ConsumerGroup(group), kgo.ConsumeTopics(queue), kgo.ClientID(client), kgo.Balancers(balancer),
				kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()), kgo.DisableAutoCommit(), kgo.HeartbeatInterval(100*time.Millisecond))
		}
		expect := func(member *kgo.Client, want string) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			rs := member.PollRecords(ctx, 1).Records()
			if len(rs) != 1 || string(rs[0].Value) != want {
				t.Fatalf("%s: the group got %v, want %s", group, rs, want)
			}
			await(t, "a commit outside a rebalance", func() error { return member.CommitRecords(ctx, rs...) })
		}
		for _, queue := range []string{first, second} {
			declare(t, ch, queue, nil)
			publishConfirmed(t, conn, queue, "0", "1", "2")
			_, _, err := ch.Get(queue, true)
			must(t, err)
		}
		moveSays(t, b, first+" -to-group "+group, 0)
		running := join("running", first)
		expect(running, "1")
		moveSays(t, b, second+" -to-group "+group, 0, "offset 1, 2 waiting")
		expect(running, "2")
		joined := join("joined", second)
		expect(joined, "1")
		moveSays(t, b, second+" -from-group "+group, 1, "has members", "'"+second+`': "joined" at`)
		joined.Close()
		commandSoonSays(t, b, "move "+second+" -from-group "+group, "offset 2, 1 waiting")
		must(t, b.Settle())
		expectFields(t, "2", string(get(t, ch, second).Body))
		moveSays(t, b, first+" -from-group "+group, 1, "has members", `"running"`)
	}
}

func TestMoveRefusesBadInput(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{httpSecretEnv}})
	conn := dialAMQP(t, b)
	ch := openChannel(t, conn)
	declare(t, ch, "q", nil)
	declare(t, ch, "ranked", amqp.Table{"x-max-priority": 2})
	must(t, ch.Publish("", "ranked", false, false, amqp.Publishing{Priority: 2}))
	publishConfirmed(t, conn, "ranked", "ordinary")
	declare(t, ch, "log", amqp.Table{"x-queue-type": "stream"})
	for line, words := range map[string]string{
		"absent -to-group g":                       "'absent'",
		"ranked -to-group g":                       "priorities",
		"log -to-group g":                          "stream queue 'log'",
		"__claims -to-group g":                     "internal",
		"q":                                        "'to-group' or 'from-group'",
		"q -to-group g -from-group g":              "not both",
		"q -to-group=":                             "'to-group' must have one value",
		"q -to-group g -timeout 30":                "'timeout' must be a duration",
		"q -to-group g -timeout -1s":               "'timeout' must be a duration",
		"q -from-group g":                          "is not moved",
		"q -to-group " + strings.Repeat("g", 9000): "group",
	} {
		moveSays(t, b, line, 1, words)
	}
	moveSays(t, b, "-to-group g", 2, "QUEUE")
	queueSays(t, b, "pause log", 1, "stream")
	publishConfirmed(t, conn, "q", "still served")
	get(t, ch, "q")
}

func TestAMoveThatDiesWithItsNodeEnds(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := harness.Start(t, harness.Options{Env: []string{httpSecretEnv}})
	conn := dialAMQP(t, b)
	ch := openChannel(t, conn)
	declare(t, ch, "q", nil)
	publishConfirmed(t, conn, "q", "held")
	get(t, ch, "q")
	ended := make(chan int)
	go func() {
		_, status := runAtNode(t.Context(), b, "move q -to-group g -timeout 10m")
		ended <- status
	}()
	await(t, "the move to pause the queue", func() error {
		publishConfirmed(t, conn, "q", "new") // it also makes the pause durable
		if _, got, err := ch.Get("q", true); got || err != nil {
			return errors.Join(err, errors.New("it delivers"))
		}
		return nil
	})
	publishConfirmed(t, conn, "q", "last")
	must(t, b.Kill())
	if status := <-ended; status != 1 {
		t.Errorf("the command ends with %d", status)
	}
	must(t, b.Start())
	deliveries, err := openChannel(t, dialAMQP(t, b)).Consume("q", "", true, false, false, false, nil)
	must(t, err)
	for string(next(t, deliveries).Body) != "last" {
	}
}
