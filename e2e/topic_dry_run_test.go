package e2e

import (
	"fmt"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestTopicSetDryRunPredictsDeletions(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv, "POLYLOG_RETENTION_INTERVAL=1s", "POLYLOG_GROUP_REPLAY_WINDOW=0s"}})
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	// A group has read two of six records. Workers hold the first, and have acknowledged three.
	for i, c := range []struct {
		kind, change    string
		deleted, unread int
		noWorkers       bool
	}{
		{"queue", "ack.policy=delete", 3, 2, false},
		{"queue", "ack.policy=until-read", 1, 0, false},
		{"queue", "retention.ms=1", 3, 2, false},
		{"queue", "retention.ms=86400000", 0, 0, false},
		{"topic", "ack.policy=delete", 3, 2, false},
		{"topic", "retention.ms=1", 6, 4, true},
		{"topic", "-partitions 2", 0, 0, false},
		{"topic", "retention.ms=1", 0, 0, false},
	} {
		name := fmt.Sprint(c.kind, i)
		if c.kind == "queue" {
			client.Declare(t, ch, name, amqp.Table{"x-ack-policy": "retain"})
		} else {
			admin.CommandSays(t, b, "topic create "+name, 0)
		}
		client.PublishConfirmed(t, conn, name, client.Numbered("m", 6)...)
		admin.CommandSays(t, b, "group reset billing "+name+" -to 2", 0)
		if !c.noWorkers {
			client.Get(t, ch, name)
			for range 3 {
				must(t, client.Get(t, ch, name).Ack(false))
			}
		}
		set := "topic set " + name + " " + c.change
		admin.CommandSoonSays(t, b, set+" -dry-run -json", fmt.Sprintf(`"would_delete":%d,"would_delete_unread":%d}`, c.deleted, c.unread))
		admin.LoginSays(t, b, set+" -dry-run", 0, "would change "+c.kind, fmt.Sprintf("would delete %d of 6 records", c.deleted))
		admin.CommandSays(t, b, "topic show "+name, 0, "1 partition, ack.policy=retain ", "log 6 records")

		admin.CommandSays(t, b, set, 0, "changed "+c.kind)
		admin.CommandSoonSays(t, b, "topic show "+name, fmt.Sprintf("log %d records", 6-c.deleted))
	}
	admin.CommandSays(t, b, "topic set topic6 cleanup.policy=compact -dry-run", 0, "excludes compaction")
	admin.CommandSays(t, b, "topic set topic6 retention.days=1 -dry-run", 1, "retention.days")
	admin.CommandSays(t, b, "topic set topic6 -partitions 1 -dry-run", 1, "cannot have fewer")
}
