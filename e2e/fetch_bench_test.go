package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/internal/traffic"
)

// fetchLoad is the records of 1 KiB that each broker holds.
const fetchLoad = 128 << 10

// BenchmarkFetchBesideRelease compares a consumer's rate, and the broker's processor time for it,
// with those of the third release. The two brokers take turns, and read from the page cache.
func BenchmarkFetchBesideRelease(b *testing.B) {
	released, err := harness.BuildReleased(b.TempDir(), harness.ThirdRelease)
	must(b, err)
	for _, batchKiB := range []int32{2, 16, 976} {
		for _, partitions := range []int{1, 4} {
			b.Run(fmt.Sprintf("batches=%dKiB/partitions=%d", batchKiB, partitions), func(b *testing.B) {
				before := loadedBroker(b, released, batchKiB<<10, partitions)
				now := loadedBroker(b, "", batchKiB<<10, partitions)
				var rates, costs []float64
				for b.Loop() {
					tookBefore, costBefore := timeFetches(b, before)
					took, cost := timeFetches(b, now)
					rates, costs = append(rates, tookBefore.Seconds()/took.Seconds()), append(costs, cost.Seconds()/costBefore.Seconds())
				}
				traffic.ReportMedian(b, rates, "of-the-rate")
				traffic.ReportMedian(b, costs, "of-the-cpu")
			})
		}
	}
}

// loadedBroker starts a broker whose topic "load" has fetchLoad records.
func loadedBroker(b *testing.B, binary string, batchBytes int32, partitions int) *harness.Broker {
	env := []string{"POLYLOG_SYNC_POLICY=os", fmt.Sprint("POLYLOG_KAFKA_PARTITIONS=", partitions)}
	broker := harness.Start(b, harness.Options{Alone: true, Binary: binary, Env: env})
	c := client.Kafka(b, broker, kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.AllowAutoTopicCreation(),
		kgo.ProducerBatchMaxBytes(batchBytes), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	defer c.Close()
	records, value := make([]*kgo.Record, fetchLoad), make([]byte, 1024)
	for i := range records {
		records[i] = &kgo.Record{Topic: "load", Value: value}
	}
	client.Produce(b, c, records...)
	return broker
}

// timeFetches reads the load several times, because the system counts processor time in coarse
// steps.
func timeFetches(b *testing.B, broker *harness.Broker) (took, processor time.Duration) {
	before, err := broker.Usage()
	must(b, err)
	for range 4 {
		took += traffic.TimeConsumer(b, broker, "load", fetchLoad)
	}
	after, err := broker.Usage()
	must(b, err)
	return took, after.Processor - before.Processor
}
