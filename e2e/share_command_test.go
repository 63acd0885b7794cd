package e2e

import (
	"testing"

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
	client.Close()
	commandSoonSays(t, b, "group reset audit orders -to 3", "0 5 3 2")
	commandSays(t, b, "move orders -to-group audit", 1, "Share")
	client = kafkaClient(t, b, kgo.ShareGroup("audit"), kgo.ConsumeTopics("orders"))
	if first := client.PollRecords(t.Context(), 1).Records(); len(first) != 1 || string(first[0].Value) != "order 3" {
		t.Fatalf("the group began with %v", first)
	}
}
