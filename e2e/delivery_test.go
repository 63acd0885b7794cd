package e2e

import (
	"strconv"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestRetriesAndPrioritiesSurviveAKill(t *testing.T) {
	t.Parallel()
	t.Run("one node", func(t *testing.T) {
		b := harness.Start(t, harness.Options{})
		retryAcrossKill(t, b, func() *harness.Broker { must(t, b.Start()); return b })
		must(t, b.Stop())
		admin.CheckLog(t, b)
	})
	t.Run("three nodes", func(t *testing.T) {
		sim.Test(t)
		c := harness.StartCluster(t, harness.ClusterOptions{})
		must(t, admin.AwaitSettled(c))
		retryAcrossKill(t, c.Nodes[0], func() *harness.Broker {
			await(t, "the others to go on", func() error { return admin.Writes(c.Nodes[1]) })
			return c.Nodes[1]
		})
	})
}

// retryAcrossKill has a single active consumer reject messages of several priorities, kills its
// node, and expects each of them once and not early from the survivor.
func retryAcrossKill(t *testing.T, b *harness.Broker, survivor func() *harness.Broker) {
	const messages, delay = 30, 3 * time.Second
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	client.Declare(t, ch, "jobs", amqp.Table{
		"x-queue-type": "quorum", "x-single-active-consumer": true,
		"x-delayed-retry-type": "failed", "x-delayed-retry-min": delay.Milliseconds(),
	})
	for i := range messages {
		must(t, ch.Publish("", "jobs", false, false, amqp.Publishing{Priority: uint8(1 + i), Body: []byte(strconv.Itoa(i))}))
	}
	ds, err := ch.Consume("jobs", "", false, false, false, false, nil)
	must(t, err)
	var held []amqp.Delivery
	for i := range messages {
		if held = append(held, client.Next(t, ds)); int(held[i].Priority) != messages-i {
			t.Fatalf("delivery %d has priority %d", i, held[i].Priority)
		}
	}
	must(t, ch.Flow(false)) // on a slow machine the retries must not come back to this consumer
	due := time.Now().Add(delay)
	for _, d := range held {
		must(t, d.Reject(true))
	}
	client.Ready(t, ch, "jobs") // its answer makes the rejections durable
	must(t, b.Kill())

	ch = client.OpenChannel(t, client.DialAMQP(t, survivor()))
	ds, err = ch.Consume("jobs", "", true, false, false, false, nil)
	must(t, err)
	seen := map[uint8]bool{}
	for range messages {
		d := client.Next(t, ds)
		if time.Now().Before(due) || seen[d.Priority] || d.Headers["x-delivery-count"] != int64(1) {
			t.Fatalf("message %s with %v came %v after its due time; seen before: %v", d.Body, d.Headers, time.Since(due), seen[d.Priority])
		}
		seen[d.Priority] = true
	}
	client.ExpectEmpty(t, ch, "jobs")
}
