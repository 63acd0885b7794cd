package e2e

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func awaitGrouplessProblem(t *testing.T, nodes []*harness.Broker, want bool) {
	t.Helper()
	await(t, "the problem groupless", func() error {
		var sum float64
		for _, node := range nodes {
			n, err := admin.ReadMetric(node, `polylog_problems_by_kind{kind="groupless"}`)
			if err != nil {
				return err
			}
			sum += n
		}
		if sum > 0 != want {
			return fmt.Errorf("the nodes have %v of them", sum)
		}
		return nil
	})
}

func TestOperatorIsWarnedOfAConsumerWithoutAGroup(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	nodes := harness.StartCluster(t, harness.ClusterOptions{Env: []string{admin.SecretEnv}}).Nodes
	conn := client.DialAMQP(t, nodes[0])
	client.Declare(t, client.OpenChannel(t, conn), "orders", amqp.Table{"x-ack-policy": "until-read"})
	client.PublishConfirmed(t, conn, "orders", "first")
	read := func(clientID string, options ...kgo.Opt) *kgo.Client {
		options = append(options, kgo.ClientID(clientID), kgo.ConsumeTopics("orders"), kgo.FetchMaxWait(time.Second/4))
		c := client.ClusterKafka(t, nodes[0], options...)
		must(t, c.PollFetches(t.Context()).Err())
		return c
	}
	// These begin first, so a warning of them would not come later than the right one.
	read("classic", kgo.ConsumerGroup("classic"))
	read("managed", kgo.ConsumerGroup("managed"), kgo.ServerSideBalancer())
	read("polylog-probe")
	job := read("polylog->old")
	for _, b := range nodes {
		admin.CommandSoonSays(t, b, "topic show orders", "without a group: polylog->old to keep", "set ack.policy=retain")
	}
	awaitGrouplessProblem(t, nodes, true)

	var position kadm.Offsets
	position.AddOffset("orders", 0, 1, -1)
	must(t, kadm.NewClient(job).CommitAllOffsets(t.Context(), "job", position))
	awaitSilence := func() {
		await(t, "the end of the warning", func() error {
			if out, _ := admin.RunAtNode(t.Context(), nodes[0], "topic show orders"); strings.Contains(out, "warning") {
				return errors.New(out)
			}
			return nil
		})
	}
	awaitSilence()
	admin.CommandSays(t, nodes[0], "topic set orders ack.policy=delete", 0)
	admin.CommandSoonSays(t, nodes[0], "topic show orders", "without a group: polylog->old to keep")
	admin.CommandSays(t, nodes[0], "topic set orders ack.policy=retain", 0)
	awaitSilence()
	awaitGrouplessProblem(t, nodes, false)
}
