package e2e

import (
	"fmt"
	"slices"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/internal/traffic"
	"github.com/polylog-broker/polylog/logstore"
)

const idleTopics = 100_000

// BenchmarkTimerBesideIdleTopics measures how late a TTL of 1 s ends, from the publish to the
// delivery of the dead letter.
func BenchmarkTimerBesideIdleTopics(b *testing.B) {
	ch := client.OpenChannel(b, client.DialAMQP(b, brokerWithIdleTopics(b, "")))
	client.Declare(b, ch, "due", nil)
	letters, err := ch.Consume("due", "", true, false, false, false, nil)
	must(b, err)
	var late []float64
	for b.Loop() {
		name := fmt.Sprint("delay", len(late))
		client.Declare(b, ch, name, amqp.Table{"x-message-ttl": 1000, "x-expires": 2000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "due"})
		due := time.Now().Add(time.Second)
		must(b, ch.Publish("", name, false, false, amqp.Publishing{}))
		select {
		case <-letters:
		case <-time.After(time.Minute):
			b.Fatal("the dead letter has not come")
		}
		late = append(late, 1000*time.Since(due).Seconds())
	}
	b.ReportMetric(slices.Max(late), "ms-late-at-most")
	traffic.ReportMedian(b, late, "ms-late")
}

// BenchmarkIdleTopicsBesideRelease compares an idle broker's processor time and memory with those
// of the last release, in the same minutes.
func BenchmarkIdleTopicsBesideRelease(b *testing.B) {
	released, err := harness.BuildReleased(b.TempDir(), harness.LastRelease)
	must(b, err)
	brokers := [2]*harness.Broker{brokerWithIdleTopics(b, released), brokerWithIdleTopics(b, "")}
	afterAMinute := func() (usage [2]harness.Usage) {
		time.Sleep(time.Minute)
		for i, broker := range brokers {
			usage[i], err = broker.Usage()
			must(b, err)
		}
		return usage
	}
	first := afterAMinute()
	last := first
	for b.Loop() {
		last = afterAMinute()
	}
	b.ReportMetric(float64(last[1].Processor-first[1].Processor)/float64(last[0].Processor-first[0].Processor), "of-the-cpu")
	b.ReportMetric(float64(last[1].Resident)/float64(last[0].Resident), "of-the-memory")
}

// brokerWithIdleTopics starts a broker with idleTopics queues, every tenth of them with a message.
func brokerWithIdleTopics(b *testing.B, binary string) *harness.Broker {
	broker := harness.Start(b, harness.Options{Alone: true, Binary: binary})
	channels := make([]*amqp.Channel, 100) // their declarations share syncs
	connections := make([]*amqp.Connection, len(channels))
	for i := range channels {
		connections[i] = client.DialAMQP(b, broker)
		channels[i] = client.OpenChannel(b, connections[i])
	}
	must(b, logstore.TryInParallel(nil, len(channels), len(channels), func(i int) (err error) {
		defer connections[i].Close()
		for n := 0; n < idleTopics/len(channels) && err == nil; n++ {
			name := fmt.Sprintf("idle%d-%d", i, n)
			if _, err = channels[i].QueueDeclare(name, true, false, false, false, nil); err == nil && n%10 == 0 {
				err = channels[i].Publish("", name, false, false, amqp.Publishing{})
			}
		}
		return err
	}))
	return broker
}
