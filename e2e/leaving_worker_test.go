package e2e

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// As in RabbitMQ, a worker that stays gets its first deliveries in order: a message that was on its
// way to a leaving worker comes marked as redelivered.
func TestAWorkerThatLeavesKeepsTheOrderOfTheOthers(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	c := harness.StartCluster(t, harness.ClusterOptions{})
	must(t, admin.AwaitSettled(c))
	const syncTakes = 4 * time.Millisecond
	for _, node := range c.Nodes {
		node.Host().SetDisk(sim.DiskFault{Delay: syncTakes})
	}
	publisher := client.OpenChannel(t, client.DialAMQP(t, c.Nodes[0]))
	must(t, publisher.Confirm(false))
	for _, end := range []string{"cancel", "close"} {
		client.Declare(t, publisher, end, nil)
		sent := 0
		publish := func() *amqp.DeferredConfirmation {
			sent++
			confirm, err := publisher.PublishWithDeferredConfirm("", end, false, false, amqp.Publishing{Body: fmt.Append(nil, sent)})
			must(t, err)
			return confirm
		}
		consume := func(node *harness.Broker) (*amqp.Channel, <-chan amqp.Delivery) {
			ch := client.OpenChannel(t, client.DialAMQP(t, node))
			ds, err := ch.Consume(end, "worker", false, false, false, false, nil)
			must(t, err)
			return ch, ds
		}
		_, staying := consume(c.Nodes[1])
		kept := 0 // by the cancelled workers
		for range 3 {
			ch, leaving := consume(c.Nodes[2])
			before := admin.Metric(c.Nodes[2], "polylog_queue_dealt_total")
			await(t, "the new worker is dealt to", func() error {
				if publish().Wait(); admin.Metric(c.Nodes[2], "polylog_queue_dealt_total") == before {
					return fmt.Errorf("it is not after %d messages", sent)
				}
				return nil
			})
			for range 8 {
				publish()
				time.Sleep(syncTakes / 2) // simulated time: the last messages are still being stored
			}
			if end == "close" {
				must(t, ch.Close())
				continue
			}
			must(t, ch.Cancel("worker", false))
			for range leaving {
				kept++
			}
		}
		last := 0
		for range sent - kept {
			d := client.Next(t, staying)
			n, err := strconv.Atoi(string(d.Body))
			must(t, err)
			if !d.Redelivered && n < last {
				t.Errorf("%s: message %d follows %d, and is not marked", end, n, last)
			}
			last = max(last, n)
		}
	}
}
