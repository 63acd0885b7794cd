package imports_test

import (
	"fmt"
	"slices"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// fillOrders writes four records to each of three partitions. The group billing has read all but
// 0-3, 1-2 and 1-3.
func (s *kafkaBroker) fillOrders() {
	s.create("orders", 3)
	var records []*kgo.Record
	var offsets kadm.Offsets
	for part, read := range []int64{3, 2, 4} {
		for i := range 4 {
			records = append(records, &kgo.Record{Topic: "orders", Partition: int32(part), Value: fmt.Appendf(nil, "%d-%d", part, i)})
		}
		offsets.AddOffset("orders", int32(part), read, -1)
	}
	client.Produce(s.t, s.client(), records...)
	must(s.t, s.CommitAllOffsets(s.t.Context(), "billing", offsets))
}

// workOffOrders fails each remaining order until it is a dead letter.
func workOffOrders(t *testing.T, b *harness.Broker) {
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	client.Declare(t, ch, "failed", nil)
	client.Declare(t, ch, "orders", amqp.Table{
		"x-queue-type": "quorum", "x-delivery-limit": 1, "x-delayed-retry-type": "all", "x-delayed-retry-min": 10,
		"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "failed",
	})
	deliveries, err := ch.Consume("orders", "", false, false, false, false, nil)
	must(t, err)
	var got []string
	for range 6 {
		d := client.Next(t, deliveries)
		got = append(got, string(d.Body))
		must(t, d.Reject(true))
	}
	if slices.Sort(got); !slices.Equal(got, []string{"0-3", "0-3", "1-2", "1-2", "1-3", "1-3"}) {
		t.Errorf("the workers get %q", got)
	}
	client.AwaitReady(t, ch, "failed", 3)
	admin.CommandSays(t, b, "topic show orders", 0, "queue orders: 3 partitions, ack.policy=retain", "12 records")
	admin.MoveSays(t, b, "orders -from-group billing", 1, "not behind")
}

func TestAnyGroupCanBecomeAMQPWorkers(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	nodes := harness.StartCluster(t, harness.ClusterOptions{Env: []string{admin.SecretEnv}}).Nodes
	newKafkaBroker(t, nodes[0].Kafka).fillOrders()
	admin.MoveSays(t, nodes[1], "orders -from-group billing -dry-run", 0, `would be moved from group "billing"`)
	admin.MoveSays(t, nodes[1], "orders -from-group billing", 0, "partition 1: continues at offset 2, 2 waiting", "the next declaration")
	workOffOrders(t, nodes[2])
	admin.MoveSays(t, nodes[0], "orders -to-group billing", 0, "partition 1: continues at offset 4, 0 waiting")
}

func TestAnImportedGroupCanBecomeAMQPWorkers(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	source, b := harness.Start(t, harness.Options{Alone: true}), harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	newKafkaBroker(t, source.Kafka).fillOrders()
	line := "kafka " + source.Kafka + " -acls=false -topics orders"
	importSays(t, b, line, 0)
	admin.MoveSays(t, b, "orders -from-group billing", 1, "being imported")
	importSays(t, b, line+" -finish", 0)
	admin.MoveSays(t, b, "orders -from-group billing", 0)
	must(t, b.Kill())
	must(t, b.Start())
	workOffOrders(t, b)
	importSays(t, b, line+" -finish", 0)
	admin.CommandSays(t, b, "topic show orders", 0, "ack.policy=retain", "12 records")
}
