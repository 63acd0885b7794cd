package e2e

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

func TestCommandsKnowShareGroups(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	conn := client.DialAMQP(t, b)
	client.Declare(t, client.OpenChannel(t, conn), "orders", nil)
	client.PublishConfirmed(t, conn, "orders", client.Numbered("order", 5)...)
	c := client.Kafka(t, b, kgo.ShareGroup("audit"), kgo.ConsumeTopics("orders"))
	admin.CommandSoonSays(t, b, "group show audit", "share group audit: 1 member", "orders 0 5 5 0")
	admin.AwaitAPI(t, b, "polylog/groups/%2F/audit", `"type":"share"`)
	admin.AwaitAPI(t, b, "polylog/topics/%2F/orders/offsets", `"audit"`)
	c.Close()
	admin.CommandSoonSays(t, b, "group reset audit orders -to 3", "0 5 3 2")
	admin.CommandSays(t, b, "move orders -to-group audit", 1, "Share")
	c = client.Kafka(t, b, kgo.ShareGroup("audit"), kgo.ConsumeTopics("orders"))
	if first := c.PollRecords(t.Context(), 1).Records(); len(first) != 1 || string(first[0].Value) != "order 3" {
		t.Fatalf("the group began with %v", first)
	}
}

// A queue moves to a group with the new protocol, keeps its messages for it, and moves back.
func TestCommandsKnowGroupsWithTheNewProtocol(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv, "POLYLOG_GROUP_REPLAY_WINDOW=0s"}})
	conn := client.DialAMQP(t, b)
	client.Declare(t, client.OpenChannel(t, conn), "orders", amqp.Table{"x-ack-policy": "until-read"})
	orders := client.Numbered("order", 5)
	client.PublishConfirmed(t, conn, "orders", orders...)
	admin.CommandSays(t, b, "move orders -to-group billing", 0)
	c := client.Kafka(t, b, kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.ServerSideBalancer(), kgo.DisableAutoCommit())
	must(t, c.CommitRecords(t.Context(), c.PollRecords(t.Context(), 1).Records()...))
	admin.CommandSoonSays(t, b, "group show billing", "consumer group billing: 1 member", "orders 0 1 5 4")
	admin.AwaitAPI(t, b, "polylog/groups/%2F/billing", `"type":"consumer"`)
	admin.CommandSays(t, b, "group reset billing orders -to 3", 1, "member")
	c.Close()
	admin.CommandSoonSays(t, b, "group reset billing orders -to 3", "0 1 3 2")
	admin.CommandSays(t, b, "move orders -from-group billing", 0)
	client.ExpectConsumed(t, conn, "orders", orders[3:])

	client.PublishConfirmed(t, conn, "orders", "late")
	client.ExpectConsumed(t, conn, "orders", []string{"late"})
	admin.CommandSoonSays(t, b, "topic show orders", "log 3 records") // from the group's offset on
	admin.CommandSays(t, b, "group reset billing orders -to latest", 0)
	admin.CommandSoonSays(t, b, "topic show orders", "log 0 records")
}
