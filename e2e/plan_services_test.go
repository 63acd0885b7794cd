package e2e

import (
	"bytes"
	"context"
	"io"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/gateway/cli"
)

func TestMoveWarnsUntilTheConsumersUserMayRead(t *testing.T) {
	t.Parallel()
	b, _ := startEvents(t)
	for _, user := range []string{"ann", "bob"} {
		admin.LoginSays(t, b, "user add "+user, 0)
		admin.LoginSays(t, b, "permission set "+user+" ^$ ^$ ^billing$", 0)
	}
	admin.LoginSays(t, b, "plan", 0, "one of ann, bob")
	conn, err := amqp.Dial("amqp://ann:sesame@" + b.AMQP)
	must(t, err)
	defer conn.Close()
	_, err = client.OpenChannel(t, conn).Consume("billing", "", false, false, false, false, nil)
	must(t, err)
	admin.LoginSays(t, b, "plan", 0, "polylog permission allow-read ann order.paid")
	admin.LoginSays(t, b, "exchange pair events -topic-per key", 0)
	const move = "move billing -to-group other -topics auto -dry-run"
	admin.LoginSays(t, b, move, 0, `user "ann" consumes the queue, but has no permission to read topic "order.paid" (and 1 more)`)
	admin.LoginSays(t, b, "permission allow-read ann order.paid", 0, "allowed ann to read topic order.paid")
	admin.LoginSays(t, b, move, 0, `no permission to read group "other"`)
	admin.LoginSays(t, b, "permission allow-read ann other -group", 0)
	if out, status := runWithInput(t, "", strings.Fields(move+" -http "+b.HTTP)...); status != 0 || strings.Contains(out, "warning") {
		t.Error(out)
	}
	admin.LoginSays(t, b, "permission list ann", 0, "^billing$")
	admin.LoginSays(t, b, "permission allow-read ann * -group", 1, "all groups")
	admin.LoginSays(t, b, "permission allow-read ann order.*", 0, "taken literally")
	admin.LoginSays(t, b, "permission clear-read ann order.paid", 0)
	admin.LoginSays(t, b, "permission clear-read ann order.paid", 1)
	admin.LoginSays(t, b, "permission list-read", 0, "group", "other")
	admin.LoginSays(t, b, "permission clear ann", 0, "keeps the access")
	admin.LoginSays(t, b, "user delete ann", 0)
	if left := admin.CallAPI(t, b.HTTP, "GET polylog/read-rights", ""); strings.Contains(left, "ann") {
		t.Errorf("a deleted user keeps %s", left)
	}
}

func TestLinksKeepTheirQueuesAndNames(t *testing.T) {
	t.Parallel()
	b, ch := startEvents(t)
	admin.LoginSays(t, b, "link add out -from queue:billing -to queue:partner", 0)
	admin.LoginSays(t, b, "link pause out", 0)
	admin.LoginSays(t, b, "plan", 0, "billing stays: a shovel")
	admin.LoginSays(t, b, "move billing -to-group g", 1, "shovel", "-force")
	admin.LoginSays(t, b, "move billing -to-group g -force", 0, "would stop forwarding")
	admin.LoginSays(t, b, "move billing -to-group g", 0, "already")
	admin.LoginSays(t, b, "move billing -from-group g", 0)

	admin.LoginSays(t, b, "link add in -from queue:missing -to queue:order.sent", 0) // it waits for its source
	must(t, ch.QueueBind("shipping", "order.sent", "events", false, nil))
	admin.LoginSays(t, b, "exchange pair events -topic-per key", 0, "paired with 1 topic", `"order.sent" is not paired`)

	conn, err := amqp.DialConfig("amqp://guest:guest@"+b.AMQP, amqp.Config{Properties: amqp.Table{"connection_name": "Shovel far"}})
	must(t, err)
	defer conn.Close()
	_, err = client.OpenChannel(t, conn).Consume("shipping", "", false, false, false, false, nil)
	must(t, err)
	admin.LoginSays(t, b, "plan", 0, "shipping stays: a shovel")
	admin.LoginSays(t, b, "move shipping -to-group g", 1, "-force")

	idle, err := amqp.DialConfig("amqp://guest:guest@"+b.AMQP, amqp.Config{Properties: amqp.Table{"connection_name": "Federation link (upstream: u)"}})
	must(t, err)
	defer idle.Close()
	_, err = client.OpenChannel(t, idle).QueueDeclare("federated", true, false, false, false, nil)
	must(t, err)
	admin.LoginSays(t, b, "plan", 0, "connected but idle")
	admin.LoginSays(t, b, "move federated -to-group g -dry-run", 0, "connected but idle")

	// RabbitMQ's AMQP 1.0 shovel is known only by this name of its link.
	_, err = client.OpenChannel(t, client.DialAMQP(t, b)).Consume("federated", "far_8318ad6f02e74484_receiver", false, false, false, false, nil)
	must(t, err)
	admin.LoginSays(t, b, "move federated -to-group g", 1, "-force")
}

func TestPlanBeginsWithARunningMigration(t *testing.T) {
	t.Parallel()
	b, _ := startEvents(t)
	admin.LoginSays(t, b, "vhost add shop", 0)
	admin.CallAPI(t, b.HTTP, "POST polylog/imports/shop/agreed", `{"source":"old","items":["i"]}`)
	if out, _ := runWithInput(t, "", "plan", "-http", b.HTTP); !strings.HasPrefix(out, "A migration into vhost shop has not finished") {
		t.Error(out)
	}
}

func TestPlanStopsWhileItReads(t *testing.T) {
	t.Parallel()
	input, feed := io.Pipe()
	defer feed.Close()
	ctx, interrupt := context.WithCancel(t.Context())
	go func() {
		_, _ = feed.Write([]byte("{")) // returns once the command reads
		interrupt()
	}()
	var out bytes.Buffer
	if status := cli.Run(ctx, cli.Env{Stdin: input, Stdout: &out, Stderr: &out}, []string{"plan", "-"}); status != 1 || !strings.Contains(out.String(), "interrupted") {
		t.Errorf("status %d: %s", status, &out)
	}
}

func TestCommandsExplainANameThatTheyDoNotFind(t *testing.T) {
	t.Parallel()
	b, ch := startEvents(t)
	admin.LoginSays(t, b, "vhost add shop", 0)
	admin.LoginSays(t, b, "topic show billing -vhost shop", 1, "vhost '/' has one")
	admin.LoginSays(t, b, "user add ann -tags management", 0)
	admin.LoginSays(t, b, "permission set ann .* .* .* -vhost shop", 0)
	out, _ := runWithInput(t, "sesame", strings.Fields("topic show billing -vhost shop -user ann -password-file - -http "+b.HTTP)...)
	if strings.Contains(out, "has one") {
		t.Errorf("a user of another vhost learns: %s", out)
	}
	if out, _ := runWithInput(t, "", "topic", "show", "a\nb", "-http", b.HTTP); strings.Count(out, "\n") != 1 {
		t.Errorf("a name adds a line: %s", out)
	}
	must(t, ch.QueueBind("billing", "order.*", "events", false, nil))
	out, _ = runWithInput(t, "", strings.Fields("exchange pair events -topic-per key -wildcards -http "+b.HTTP)...)
	if !strings.Contains(out, "overlaps another key") || strings.Contains(out, "-wildcards") {
		t.Error(out)
	}
}
