package e2e

import (
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/internal/traffic"
)

// BenchmarkHeaderProfile compares a queue that has a profile with one that has none. The client
// limits the throughput, so the broker's CPU time is reported too.
func BenchmarkHeaderProfile(b *testing.B) {
	broker := harness.Start(b, harness.Options{Alone: true})
	ch := client.OpenChannel(b, client.DialAMQP(b, broker))
	client.Declare(b, ch, "none", nil)
	for _, profile := range []string{"spring", "faststream", "watermill"} {
		client.Declare(b, ch, profile, nil)
		admin.Output(b, "topic", "set", "-http", broker.HTTP, profile, "header.profile="+profile)
		b.Run(profile, func(b *testing.B) {
			var rates, costs []float64
			for queues := [2]string{"none", profile}; b.Loop(); queues[0], queues[1] = queues[1], queues[0] {
				took, cost := map[string]float64{}, map[string]float64{}
				for _, queue := range queues {
					took[queue], cost[queue] = timeEvents(b, broker, queue)
				}
				rates, costs = append(rates, took["none"]/took[profile]), append(costs, cost[profile]/cost["none"])
			}
			traffic.ReportMedian(b, rates, "of-the-rate")
			traffic.ReportMedian(b, costs, "of-the-cpu")
		})
	}
}

// timeEvents passes messages with typical headers through a queue. It returns the elapsed seconds
// and the broker's CPU seconds.
func timeEvents(b *testing.B, broker *harness.Broker, queue string) (took, cpu float64) {
	const messages, ackEvery = 30_000, 100
	event := amqp.Publishing{
		DeliveryMode: amqp.Persistent, ContentType: "application/json", CorrelationId: "7f3c2a10", Body: make([]byte, 1024),
		Headers: amqp.Table{"tenant": "north", "type": "OrderPlaced", "attempt": int32(1), "urgent": true, "total": 12.5},
	}
	from, to := client.DialAMQP(b, broker), client.DialAMQP(b, broker)
	defer from.Close()
	defer to.Close()
	publisher, consumer := client.OpenChannel(b, from), client.OpenChannel(b, to)
	must(b, consumer.Qos(10*ackEvery, 0, false))
	deliveries, err := consumer.Consume(queue, "", false, false, false, false, nil)
	must(b, err)
	before, err := broker.Usage()
	must(b, err)

	began, published := time.Now(), make(chan error, 1)
	go func() {
		var err error
		for i := 0; i < messages && err == nil; i++ {
			err = publisher.Publish("", queue, false, false, event)
		}
		published <- err
	}()
	for i := range messages {
		if d := <-deliveries; (i+1)%ackEvery == 0 {
			must(b, d.Ack(true))
		}
	}
	took = time.Since(began).Seconds()
	must(b, <-published)
	after, err := broker.Usage()
	must(b, err)
	return took, (after.Processor - before.Processor).Seconds()
}
