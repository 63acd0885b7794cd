package faults

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/gateway/cli"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// One node after the other is restarted with a wrong clock, while messages with a TTL, ids and
// delayed messages of half an hour are stored. In a soak every node gets its turn, and so leads.
func TestWrongClockIsShownAndDecidesNothing(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	c := harness.StartCluster(t, harness.ClusterOptions{})
	must(t, admin.AwaitSettled(c))
	const halfAnHour = 30 * 60 * 1000
	ch := client.OpenChannel(t, client.DialAMQP(t, c.Nodes[0]))
	client.Declare(t, ch, "jobs", amqp.Table{"x-message-ttl": halfAnHour})
	client.Declare(t, ch, "payments", amqp.Table{"x-message-deduplication": true, "x-cache-ttl": halfAnHour})
	client.DeclareDelayed(t, ch, "reminders")
	sent := 0
	sendThroughAll := func() {
		for _, b := range c.Nodes {
			ch := client.NewConfirmer(t, client.OpenChannel(t, client.DialAMQP(t, b)))
			must(t, ch.Confirm(false))
			ch.Sends("", "jobs", amqp.Publishing{Body: fmt.Append(nil, sent)}, true)
			ch.Sends("later", "reminders", amqp.Publishing{Headers: amqp.Table{"x-delay": halfAnHour}}, true)
			_, err := ch.PublishWithDeferredConfirm("", "payments", false, false, amqp.Publishing{MessageId: "order-17"})
			must(t, err)
			sent++
			ch.Holds("payments", 1)
		}
		for _, b := range c.Nodes {
			ch := client.NewConfirmer(t, client.OpenChannel(t, client.DialAMQP(t, b)))
			must(t, client.Get(t, ch.Channel, "jobs").Nack(false, true))
			ch.Holds("jobs", sent)
			ch.Holds("reminders", 0)
		}
	}
	sendThroughAll()
	offsets, random := []time.Duration{time.Hour}, seed.Rand(t)
	for seed.Soaking() && len(offsets) < 6 {
		offsets = append(offsets, time.Duration(1+random.IntN(9000))*time.Hour*time.Duration(1-len(offsets)%2*2))
	}
	restart := func(b *harness.Broker, ahead time.Duration) {
		must(t, b.Stop())
		b.Host().SetClock(ahead)
		must(t, b.Start())
	}
	for i, ahead := range offsets {
		b := c.Nodes[i%len(c.Nodes)]
		restart(b, ahead)
		must(t, admin.AwaitSettled(c))
		sendThroughAll()
		await(t, "the wrong clock to show", func() error { return showsClock(t, c, b, ahead) })
		if i < len(offsets)-1 {
			restart(b, 0)
		}
	}
	if seed.Soaking() { // it leads when both others have been restarted after it
		for _, b := range c.Nodes[:2] {
			must(t, b.Restart())
			must(t, admin.AwaitSettled(c))
			sendThroughAll()
		}
	}
}

func showsClock(t *testing.T, c *harness.Cluster, wrong *harness.Broker, ahead time.Duration) error {
	warning := "the clock of node '" + wrong.Name + "' is"
	for _, b := range c.Nodes {
		var status strings.Builder
		cli.Run(t.Context(), cli.Env{Stdout: &status, Stderr: &status}, []string{"cluster", "status", "-http", b.HTTP})
		if !strings.Contains(status.String(), warning) || strings.Count(status.String(), "the clock of") != 1 {
			return fmt.Errorf("the status of %s is\n%s", b.Name, &status)
		}
	}
	offset, err := admin.ReadMetric(wrong, "polylog_cluster_clock_offset_seconds")
	if err != nil || math.Abs(offset-ahead.Seconds()) > 1 || !strings.Contains(wrong.Log(), warning) {
		return fmt.Errorf("the metric is %v (%v), and the log must have %q", offset, err, warning)
	}
	return nil
}
