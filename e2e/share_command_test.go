package e2e

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
)

func TestCommandsKnowShareGroups(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{httpSecretEnv}})
	conn := dialAMQP(t, b)
	declare(t, openChannel(t, conn), "orders", nil)
	publishConfirmed(t, conn, "orders", numbered("order", 5)...)
	client := kafkaClient(t, b, kgo.ShareGroup("audit"), kgo.ConsumeTopics("orders"))
	commandSoonSays(t, b, "group show audit", "share group audit: 1 member", "orders 0 5 5 0")
	awaitAPI(t, b, "polylog/groups/%2F/audit", `"type":"share"`)
	awaitAPI(t, b, "polylog/topics/%2F/orders/offsets", `"audit"`)
	client.Close()
	commandSoonSays(t, b, "group reset audit orders -to 3", "0 5 3 2")
	commandSays(t, b, "move orders -to-group audit", 1, "Share")
	client = kafkaClient(t, b, kgo.ShareGroup("audit"), kgo.ConsumeTopics("orders"))
	if first := client.PollRecords(t.Context(), 1).Records(); len(first) != 1 || string(first[0].Value) != "order 3" {
		t.Fatalf("the group began with %v", first)
	}
}

// A queue moves to a group with the new protocol, keeps its messages for it, and moves back.
func TestCommandsKnowGroupsWithTheNewProtocol(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{httpSecretEnv}})
	conn := dialAMQP(t, b)
	declare(t, openChannel(t, conn), "orders", amqp.Table{"x-ack-policy": "until-read"})
	orders := numbered("order", 5)
	publishConfirmed(t, conn, "orders", orders...)
	commandSays(t, b, "move orders -to-group billing", 0)
	client := kafkaClient(t, b, kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.ServerSideBalancer(), kgo.DisableAutoCommit())
	must(t, client.CommitRecords(t.Context(), client.PollRecords(t.Context(), 1).Records()...))
	commandSoonSays(t, b, "group show billing", "consumer group billing: 1 member", "orders 0 1 5 4")
	awaitAPI(t, b, "polylog/groups/%2F/billing", `"type":"consumer"`)
	commandSays(t, b, "group reset billing orders -to 3", 1, "member")
	client.Close()
	commandSoonSays(t, b, "group reset billing orders -to 3", "0 1 3 2")
	commandSays(t, b, "move orders -from-group billing", 0)
	expectConsumed(t, conn, "orders", orders[3:])

	publishConfirmed(t, conn, "orders", "late")
	expectConsumed(t, conn, "orders", []string{"late"})
	commandSoonSays(t, b, "topic show orders", "log 3 records") // from the group's offset on
	commandSays(t, b, "group reset billing orders -to latest", 0)
	commandSoonSays(t, b, "topic show orders", "log 0 records")
}
