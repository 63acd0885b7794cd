package groups

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// BenchmarkShareGroup has four share consumers drain a backlog of records of 100 bytes from four
// partitions. Polylog syncs each acknowledgement with "always"; Kafka never does. The last part
// needs `scripts/peers.sh kafka`.
func BenchmarkShareGroup(b *testing.B) {
	for _, policy := range []string{"always", "os"} {
		b.Run("polylog-"+policy, func(b *testing.B) {
			drain(b, harness.Start(b, harness.Options{Alone: true, Args: []string{"--set", "sync.policy=" + policy}}).Kafka)
		})
	}
	b.Run("kafka", func(b *testing.B) {
		peer, err := harness.LaunchKafka("share.coordinator.state.topic.replication.factor=1", "share.coordinator.state.topic.min.isr=1")
		must(b, err)
		defer peer.Close()
		drain(b, peer.Address)
	})
}

// drain reports the rate of the second half of the records, when members have joined and a JVM is warm.
func drain(b *testing.B, address string) {
	const records, members = 1_000_000, 4
	producer, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(64<<10))
	must(b, err)
	defer producer.Close()
	_, err = kadm.NewClient(producer).CreateTopic(b.Context(), members, 1, nil, queueName)
	must(b, err)
	configure(b, producer, "workers")
	for range records {
		producer.Produce(b.Context(), &kgo.Record{Topic: queueName, Value: make([]byte, 100)}, nil)
	}
	must(b, producer.Flush(b.Context()))
	ctx, stop := context.WithTimeout(b.Context(), patience)
	defer stop()
	var read atomic.Int64
	var working sync.WaitGroup
	begin, end := sync.OnceFunc(b.ResetTimer), sync.OnceFunc(b.StopTimer)
	for range members {
		member, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.ShareGroup("workers"), kgo.ConsumeTopics(queueName))
		must(b, err)
		defer member.Close()
		working.Go(func() {
			for ctx.Err() == nil {
				if n := read.Add(int64(member.PollFetches(ctx).NumRecords())); n >= records {
					end()
					stop()
				} else if n >= records/2 {
					begin()
				}
			}
		})
	}
	if working.Wait(); read.Load() < records {
		b.Fatalf("%d of %d records were read", read.Load(), records)
	}
	b.ReportMetric(records/2/b.Elapsed().Seconds(), "records/s")
}
