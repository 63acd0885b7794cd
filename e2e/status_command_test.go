package e2e

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// awaitOutput repeats a command until it has this exit status and prints the texts.
func awaitOutput(t *testing.T, b *harness.Broker, line string, status int, texts ...string) {
	t.Helper()
	await(t, "the output of polylog "+line, func() error { return admin.CheckLogin(t, b, line, status, texts...) })
}

func TestListCommandsRespectPermissionsAndEscapeNames(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	const name, quoted, inJSON = "a\x1b[2J\t\u202e", `"a\x1b[2J\t\u202e"`, `"a\u001b[2J\t\u202e"`
	conn, err := amqp.DialConfig("amqp://guest:guest@"+b.AMQP, amqp.Config{Properties: amqp.Table{"connection_name": name}})
	must(t, err)
	defer conn.Close()
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, name, nil)
	client.Declare(t, ch, "orders", amqp.Table{"x-ack-policy": "retain"})
	must(t, ch.ExchangeDeclare(name, "topic", true, true, false, false, amqp.Table{"note": name}))
	client.PublishConfirmed(t, conn, "orders", client.Numbered("order", 5)...)
	client.Get(t, ch, "orders")
	for _, line := range []string{
		"topic create events", "group reset billing orders -to 2", "queue pause orders",
		"vhost add shop", "user add app -tags management", "permission set app .* .* .* -vhost shop",
	} {
		admin.LoginSays(t, b, line, 0)
	}

	awaitOutput(t, b, "queue list", 0, "KAFKA LAG / "+quoted+" classic running 0 0 0 0 delete - / orders classic paused 4 1 0 0 retain 3")
	admin.LoginSays(t, b, "exchange list", 0, "/ amq.default direct durable - -", quoted+` topic durable,auto-delete - {"note":`+inJSON, "shop amq.topic")
	awaitOutput(t, b, "connection list -vhost /", 0, "guest AMQP 0-9-1 false running", quoted)
	for _, list := range []string{"queue list", "exchange list", "connection list"} {
		awaitOutput(t, b, list+" -json", 0, `name":`+inJSON)
		admin.LoginSays(t, b, list+" -vhost absent", 1, "absent")
	}
	awaitOutput(t, b, "connection list -vhost shop -json", 0, "[]")
	awaitOutput(t, b, "status", 0, "connections 1", "backlog 5 messages", "DISK FREE")

	const asApp = " -user app -password-file -"
	admin.LoginSays(t, b, "queue list -json"+asApp, 0, "[]")
	admin.LoginSays(t, b, "queue list -vhost /"+asApp, 1)
	admin.LoginSays(t, b, "connection list -json"+asApp, 0, "[]")
	admin.LoginSays(t, b, "exchange list"+asApp, 0, "ARGUMENTS shop amq.default")
	admin.LoginSays(t, b, "status"+asApp, 0, "health unknown", "monitoring tag", "queues and topics 0")
}

func TestStatusReportsUnreachableNodes(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := harness.StartCluster(t, harness.ClusterOptions{})
	first := c.Nodes[0]
	client.DialAMQP(t, c.Nodes[1])
	awaitOutput(t, first, "status", 0, "tolerates 1 node failure", "n1 running", "n2 running", "n3 running")

	must(t, c.Nodes[2].Stop())
	awaitOutput(t, first, "status", 1, "health error", "tolerates 0 node failures", "n3 unreachable", "error (node, n3)")
	awaitOutput(t, first, "connection list", 0, "n2 guest AMQP", "warning: node n3 is unreachable")

	must(t, c.Nodes[1].Kill())
	awaitOutput(t, first, "status -json", 1, `"health":"error"`, `"kind":"majority"`)
}

func TestQueuesAndConnectionsAreManagedByCommands(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := harness.Start(t, harness.Options{})
	const create = `queue create jobs -type quorum -argument x-max-length=5 -argument x-single-active-consumer=true -argument x-team="7"`
	for range 2 {
		admin.LoginSays(t, b, create, 0, "declared queue jobs: 1 partition")
	}
	admin.LoginSays(t, b, "queue create jobs", 1, "inequivalent")
	admin.LoginSays(t, b, "queue create other -argument max-length=5", 2, "begins with x-")
	admin.LoginSays(t, b, "topic create events", 0)
	admin.LoginSays(t, b, "queue create events", 0, "events stays a topic")
	conn := client.DialAMQP(t, b)
	client.PublishConfirmed(t, conn, "jobs", "one")
	admin.LoginSays(t, b, "queue show jobs", 0, `{"x-max-length":5,"x-queue-type":"quorum","x-single-active-consumer":true,"x-team":"7"}`, "1 ready")
	admin.LoginSays(t, b, "queue delete jobs", 0, "deleted queue jobs with 1 record")
	admin.LoginSays(t, b, "queue show jobs", 1)

	closed := conn.NotifyClose(make(chan *amqp.Error, 1))
	admin.LoginSays(t, b, "connection close 127.0.0.1:1", 1, "there is no connection")
	admin.LoginSays(t, b, "connection close -reason maintenance "+conn.LocalAddr().String(), 0, "closed the connection")
	must(t, client.ExpectText(client.Arrival(t, closed).Reason, "maintenance"))
}
