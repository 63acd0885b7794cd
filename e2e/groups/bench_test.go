package groups

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
)

const backlogRecords, backlogMembers = 1_500_000, 4

// BenchmarkShareGroup has four share consumers drain a backlog of records of 100 bytes from four
// partitions. The brokers take turns after one that warms them up, and the results are medians.
// Polylog syncs each acknowledgement with "always"; Kafka never does. It needs `scripts/peers.sh
// kafka`.
func BenchmarkShareGroup(b *testing.B) {
	// Kafka's members learn of their partitions with a heartbeat, by default after five seconds.
	peer, err := harness.LaunchKafka("group.share.min.heartbeat.interval.ms=500", "group.share.heartbeat.interval.ms=500")
	must(b, err)
	defer peer.Close()
	backlogs := []*backlog{newBacklog(b, "kafka", peer.Address, peer.Pid())}
	for _, policy := range []string{"always", "os"} {
		broker := harness.Start(b, harness.Options{Alone: true, Args: []string{"--set", "sync.policy=" + policy}})
		backlogs = append(backlogs, newBacklog(b, policy, broker.Kafka, broker.Pid()))
	}
	for _, l := range backlogs {
		l.drain("warm-up")
	}
	rates := map[string][]float64{}
	for turn := 1; b.Loop(); turn++ {
		var results []string
		for _, l := range backlogs {
			rate, broker, clients := l.drain(fmt.Sprint("turn-", turn))
			rates[l.name] = append(rates[l.name], rate)
			results = append(results, fmt.Sprintf("%s: %.0f/s, broker %v and clients %v a record", l.name, rate, broker, clients))
		}
		b.Log(strings.Join(results, "; "))
	}
	for name, all := range rates {
		slices.Sort(all)
		b.ReportMetric(all[len(all)/2], name+"-records/s")
	}
}

// backlog is a topic with records at one broker.
type backlog struct {
	b             *testing.B
	name, address string
	pid           int
	admin         *kgo.Client
}

func newBacklog(b *testing.B, name, address string, pid int) *backlog {
	producer, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(64<<10),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	must(b, err)
	b.Cleanup(producer.Close)
	_, err = kadm.NewClient(producer).CreateTopic(b.Context(), backlogMembers, 1, nil, queueName)
	must(b, err)
	for range backlogRecords {
		producer.Produce(b.Context(), &kgo.Record{Topic: queueName, Value: make([]byte, 100)}, nil)
	}
	must(b, producer.Flush(b.Context()))
	return &backlog{b, name, address, pid, producer}
}

// progress is how far a group has come at one moment, and the processor time used until then.
type progress struct {
	at              time.Time
	read            int64
	broker, clients time.Duration
}

func (l *backlog) progress(read int64) progress {
	broker, err := harness.UsageOf(l.pid)
	clients, other := harness.UsageOf(os.Getpid())
	if err = errors.Join(err, other); err != nil {
		l.b.Error(err)
	}
	return progress{time.Now(), read, broker.Processor, clients.Processor}
}

// drain has a new group read the backlog, and returns the rate and the processor time for a record.
// It measures from the first sixth to the last, while all members have joined and have work.
func (l *backlog) drain(group string) (rate float64, broker, clients time.Duration) {
	configure(l.b, l.admin, group)
	ctx, stop := context.WithTimeout(l.b.Context(), patience)
	defer stop()
	var read atomic.Int64
	var working sync.WaitGroup
	var begin, end sync.Once
	var first, last progress
	for range backlogMembers {
		member, err := kgo.NewClient(kgo.SeedBrokers(l.address), kgo.ShareGroup(group), kgo.ConsumeTopics(queueName))
		must(l.b, err)
		defer member.Close()
		working.Go(func() {
			for ctx.Err() == nil {
				if n := read.Add(int64(member.PollFetches(ctx).NumRecords())); n >= backlogRecords*5/6 {
					end.Do(func() { last = l.progress(n) })
					stop()
				} else if n >= backlogRecords/6 {
					begin.Do(func() { first = l.progress(n) })
				}
			}
		})
	}
	if working.Wait(); last.read == 0 {
		l.b.Fatalf("%d of %d records were read from %s", read.Load(), backlogRecords, l.name)
	}
	n := time.Duration(last.read - first.read)
	return float64(n) / last.at.Sub(first.at).Seconds(), (last.broker - first.broker) / n, (last.clients - first.clients) / n
}
