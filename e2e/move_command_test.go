package e2e

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestOperatorMovesAQueueToAGroupAndBack(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}, Args: []string{"--set", "group.initial_delay=0s"}})
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "orders", amqp.Table{"x-max-length": 3, "x-overflow": "reject-publish"})
	must(t, ch.QueueBind("orders", "", "amq.fanout", false, nil))
	must(t, ch.Qos(1, 0, false))
	deliveries, err := ch.Consume("orders", "", false, false, false, false, nil)
	must(t, err)
	client.PublishConfirmed(t, conn, "orders", "0", "1")
	held := client.Next(t, deliveries)
	admin.MoveSays(t, b, "orders -to-group billing -dry-run", 0, "would be moved", "offset 1, 1 waiting", `1 held by "amqp `)
	admin.MoveSays(t, b, "orders -to-group billing -timeout 10ms", 1, "is not moved", `1 held by "amqp `, "channel 1")
	queueSays(t, b, "pause orders", 0, "is paused", "1 held by")
	must(t, held.Ack(false))
	admin.MoveSays(t, b, "orders -to-group billing", 0, `is moved to group "billing"`, "offset 1, 1 waiting")
	admin.MoveSays(t, b, "orders -to-group billing -json", 0, `"already":true`, `"offset":1`)
	must(t, b.Settle())
	publishVia(t, conn, "amq.fanout", "", nil, 1, []string{"2", "3", "4", "5"}) // beyond the length limit

	member := client.Kafka(t, b, kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.ClientID("biller"),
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
	if n := client.Ready(t, ch, "orders"); n != 2 {
		t.Errorf("%d messages are ready, and the group has 2 to go", n)
	}
	_, err = client.OpenChannel(t, conn).QueuePurge("orders", false)
	if e, ok := errors.AsType[*amqp.Error](err); !ok || e.Code != amqp.PreconditionFailed {
		t.Errorf("purging a moved queue: %v", err)
	}
	admin.MoveSays(t, b, "orders -from-group billing -timeout 10ms", 1, "has members", `"biller"`)
	member.Close()
	admin.MoveSays(t, b, "orders -from-group billing -dry-run", 0, "would be moved back", "offset 4, 2 waiting")
	admin.MoveSays(t, b, "orders -from-group billing", 0, "is moved back", "offset 4, 2 waiting")
	if d := client.Next(t, deliveries); string(d.Body) != "4" || d.Redelivered {
		t.Errorf("the consumer got %s, redelivered: %v", d.Body, d.Redelivered)
	}
}

func TestASecondQueueMovesToARunningGroup(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}, Args: []string{"--set", "group.initial_delay=0s"}})
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	for group, balancer := range map[string]kgo.GroupBalancer{"eager": kgo.RangeBalancer(), "cooperative": kgo.CooperativeStickyBalancer()} {
		first, second := group+"-first", group+"-second"
		join := func(c, queue string) *kgo.Client {
			return client.Kafka(t, b, kgo.ConsumerGroup(group), kgo.ConsumeTopics(queue), kgo.ClientID(c), kgo.Balancers(balancer),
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
			client.Declare(t, ch, queue, nil)
			client.PublishConfirmed(t, conn, queue, "0", "1", "2")
			_, _, err := ch.Get(queue, true)
			must(t, err)
		}
		admin.MoveSays(t, b, first+" -to-group "+group, 0)
		running := join("running", first)
		expect(running, "1")
		admin.MoveSays(t, b, second+" -to-group "+group, 0, "offset 1, 2 waiting")
		expect(running, "2")
		joined := join("joined", second)
		expect(joined, "1")
		admin.MoveSays(t, b, second+" -from-group "+group+" -timeout 10ms", 1, "has members", "'"+second+`': "joined" at`)
		joined.Close()
		admin.CommandSoonSays(t, b, "move "+second+" -from-group "+group, "offset 2, 1 waiting")
		must(t, b.Settle())
		client.ExpectFields(t, "2", string(client.Get(t, ch, second).Body))
		admin.MoveSays(t, b, first+" -from-group "+group+" -timeout 10ms", 1, "has members", `"running"`)
	}
}

func TestMoveRefusesBadInput(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "q", nil)
	client.Declare(t, ch, "ranked", amqp.Table{"x-max-priority": 2})
	must(t, ch.Publish("", "ranked", false, false, amqp.Publishing{Priority: 2}))
	client.PublishConfirmed(t, conn, "ranked", "ordinary")
	client.Declare(t, ch, "log", amqp.Table{"x-queue-type": "stream"})
	for line, words := range map[string]string{
		"absent -to-group g":          "'absent'",
		"ranked -to-group g":          "priorities",
		"log -to-group g":             "stream queue 'log'",
		"__claims -to-group g":        "internal",
		"q":                           "'to-group' or 'from-group'",
		"q -to-group g -from-group g": "not both",
		"q -to-group=":                "'to-group' must have one value",
		"q -to-group g -timeout 30":   "'timeout' must be a duration",
		"q -to-group g -timeout -1s":  "'timeout' must be a duration",
		"q -from-group g":             "is not moved",

		"q -to-group " + strings.Repeat("g", 9000): "group",
	} {
		admin.MoveSays(t, b, line, 1, words)
	}
	admin.MoveSays(t, b, "-to-group g", 2, "QUEUE")
	queueSays(t, b, "pause log", 1, "stream")
	client.PublishConfirmed(t, conn, "q", "still served")
	client.Get(t, ch, "q")
}

func TestAMoveThatDiesWithItsNodeEnds(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "q", nil)
	client.PublishConfirmed(t, conn, "q", "held")
	client.Get(t, ch, "q")
	ended := make(chan int)
	go func() {
		_, status := admin.RunAtNode(t.Context(), b, "move q -to-group g -timeout 10m")
		ended <- status
	}()
	await(t, "the move to pause the queue", func() error {
		client.PublishConfirmed(t, conn, "q", "new") // it also makes the pause durable
		if _, got, err := ch.Get("q", true); got || err != nil {
			return errors.Join(err, errors.New("it delivers"))
		}
		return nil
	})
	client.PublishConfirmed(t, conn, "q", "last")
	must(t, b.Kill())
	if status := <-ended; status != 1 {
		t.Errorf("the command ends with %d", status)
	}
	must(t, b.Start())
	deliveries, err := client.OpenChannel(t, client.DialAMQP(t, b)).Consume("q", "", true, false, false, false, nil)
	must(t, err)
	for string(client.Next(t, deliveries).Body) != "last" {
	}
}
