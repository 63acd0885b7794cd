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
	"github.com/polylog-broker/polylog/e2e/sim"
)

func awaitGrouplessProblem(t *testing.T, nodes []*harness.Broker, want bool) {
	t.Helper()
	await(t, "the problem groupless", func() error {
		var sum float64
		for _, node := range nodes {
			n, err := figureOf(node, `polylog_problems_by_kind{kind="groupless"}`)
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
	nodes := harness.StartCluster(t, harness.ClusterOptions{Env: []string{httpSecretEnv}}).Nodes
	conn := dialAMQP(t, nodes[0])
	declare(t, openChannel(t, conn), "orders", amqp.Table{"x-ack-policy": "until-read"})
	publishConfirmed(t, conn, "orders", "first")
	read := func(clientID string, options ...kgo.Opt) *kgo.Client {
		options = append(options, kgo.ClientID(clientID), kgo.ConsumeTopics("orders"), kgo.FetchMaxWait(time.Second/4))
		c := clusterClient(t, nodes[0], options...)
		must(t, c.PollFetches(t.Context()).Err())
		return c
	}
	// These begin first, so a warning of them would not come later than the right one.
	read("classic", kgo.ConsumerGroup("classic"))
	read("managed", kgo.ConsumerGroup("managed"), kgo.ServerSideBalancer())
	read("polylog-probe")
	job := read("polylog->old")
	for _, b := range nodes {
		commandSoonSays(t, b, "topic show orders", "without a group: polylog->old to keep", "set ack.policy=retain")
	}
	awaitGrouplessProblem(t, nodes, true)

	var position kadm.Offsets
	position.AddOffset("orders", 0, 1, -1)
	must(t, kadm.NewClient(job).CommitAllOffsets(t.Context(), "job", position))
	awaitSilence := func() {
		await(t, "the end of the warning", func() error {
			if out, _ := runAtNode(t.Context(), nodes[0], "topic show orders"); strings.Contains(out, "warning") {
				return errors.New(out)
			}
			return nil
		})
	}
	awaitSilence()
	commandSays(t, nodes[0], "topic set orders ack.policy=delete", 0)
	commandSoonSays(t, nodes[0], "topic show orders", "without a group: polylog->old to keep")
	commandSays(t, nodes[0], "topic set orders ack.policy=retain", 0)
	awaitSilence()
	awaitGrouplessProblem(t, nodes, false)
}
