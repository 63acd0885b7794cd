package groups

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
)

const queuedJobs = 2_000_000

// BenchmarkShareWorkers has two Java share consumers drain jobs of 200 bytes, including the time to
// join. Polylog has them in a queue, and Kafka in a topic of one partition. The brokers take turns
// after one that warms them up, and the results are medians. It needs `scripts/peers.sh kafka`.
func BenchmarkShareWorkers(b *testing.B) {
	peer, err := harness.LaunchKafka()
	must(b, err)
	defer peer.Close()
	broker, turn := harness.Start(b, harness.Options{Alone: true}), 0
	for _, load := range []string{"accepted", "released"} {
		b.Run(load, func(b *testing.B) {
			drain := func(address string) float64 {
				turn++
				name := fmt.Sprint("jobs-", turn)
				c, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(16<<10))
				must(b, err)
				defer c.Close()
				if address == peer.Address {
					_, err = kadm.NewClient(c).CreateTopic(b.Context(), 1, 1, nil, name)
				} else {
					err = declare(broker.AMQP, name)
				}
				must(b, err)
				defer kadm.NewClient(c).DeleteTopic(b.Context(), name) // only to free the disk
				configure(b, c, name)
				for range queuedJobs {
					c.Produce(b.Context(), &kgo.Record{Topic: name, Value: make([]byte, 200)}, nil)
				}
				must(b, c.Flush(b.Context()))
				return drainWithJava(b, address, name, load == "released")
			}
			drain(peer.Address)
			drain(broker.Kafka)
			var kafka, own []float64
			for b.Loop() {
				kafka, own = append(kafka, drain(peer.Address)), append(own, drain(broker.Kafka))
			}
			slices.Sort(kafka)
			slices.Sort(own)
			b.ReportMetric(kafka[len(kafka)/2], "kafka-jobs/s")
			b.ReportMetric(own[len(own)/2], "jobs/s")
			b.ReportMetric(own[len(own)/2]/kafka[len(kafka)/2], "ratio")
		})
	}
}

func declare(address, name string) error {
	conn, channel, err := dial(address)
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = channel.QueueDeclare(name, true, false, false, false, nil)
	return err
}

// drainWithJava returns the jobs a second. Kafka's own tool cannot release a job.
func drainWithJava(b *testing.B, address, name string, releases bool) float64 {
	args := []string{"-Xmx512m", "-Dlog4j2.configurationFile=../clients/java/log4j2.properties", "-cp", "../../bin/peers/kafka/*"}
	jobs, column := strconv.Itoa(queuedJobs), 0
	if releases {
		args = append(args, "Drain.java", address, name, jobs)
	} else {
		args, column = append(args, "org.apache.kafka.tools.ShareConsumerPerformance", "--bootstrap-server", address,
			"--topic", name, "--group", name, "--num-records", jobs, "--threads", "2", "--timeout", "60000"), 4
	}
	ctx, cancel := context.WithTimeout(b.Context(), 3*patience)
	defer cancel()
	out, err := exec.CommandContext(ctx, "java", args...).Output()
	must(b, err)
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	fields := strings.Split(lines[len(lines)-1], ",")
	rate, err := strconv.ParseFloat(strings.TrimSpace(fields[min(column, len(fields)-1)]), 64)
	if err != nil {
		b.Fatalf("the program has printed %s", out)
	}
	return rate
}
