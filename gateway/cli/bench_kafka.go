package cli

import (
	"context"
	"flag"
	"strings"

	"github.com/polylog-broker/polylog/gateway/cli/bench"
)

func benchKafkaCommand() Command {
	return Command{
		Name:    "kafka",
		Summary: "benchmark a broker over the Kafka protocol",
		Usage: `polylog bench kafka [flags]

Produces records to a temporary topic and consumes them. Reports end-to-end throughput, produce and delivery
latency, and CPU time.
` + loadHelp,
		Run: runBenchKafka,
	}
}

// The target is the other broker's throughput, with every acknowledged record on disk. Latencies
// have no target, because the other broker does not wait for its disk.
const (
	kafkaTarget        = 1
	kafkaLatencyTarget = 0
)

func runBenchKafka(ctx context.Context, env Env, args []string) int {
	l := env.loadFlags("partitions", 0, "use `N` partitions; 0: the number of producers or consumers, whichever is larger", "HOST:PORT", kafkaTarget, kafkaLatencyTarget)
	fs := l.fs
	var k bench.Kafka
	kafkaFlags(fs, &k)
	fs.StringVar(&k.Group, "group", "", "consume and commit as the group `NAME` (default: assign partitions manually)")
	trustFlag(fs, "ssl://", &k.Trust)
	if code, ok := env.Parse(fs, args); !ok {
		return code
	}
	loads, err := l.loads()
	keepIdempotence(fs, &k)
	if err != nil {
		return env.Misused("%v", err)
	}
	other := k
	other.Broker = *l.against
	return l.checkAndDrive(ctx, loads, &k, &other)
}

// kafkaFlags adds the flags of all benchmarks that produce over the Kafka protocol.
func kafkaFlags(fs *flag.FlagSet, k *bench.Kafka) {
	fs.StringVar(&k.Broker, "broker", "127.0.0.1:9092", "the broker's `HOST:PORT`, or comma-separated addresses of its nodes")
	fs.StringVar(&k.Topic, "topic", "polylog-bench", "prefix topic names with `NAME`")
	fs.IntVar(&k.Replicas, "replicas", -1, "use a replication factor of `N`; -1: the broker's default")
	fs.StringVar(&k.Acks, "acks", "all", "require `N` acknowledgements: all, 1 or 0")
	fs.BoolVar(&k.Idempotent, "idempotent", true, "use idempotent producers; requires -acks all")
	fs.DurationVar(&k.Linger, "linger", 0, "wait this `DURATION` for a batch to fill")
	fs.IntVar(&k.BatchBytes, "batch-bytes", 1_000_000, "maximum batch size in `BYTES`")
	fs.StringVar(&k.Compression, "compression", "none", "compress batches with `CODEC`: "+strings.Join(bench.Compressions, ", "))
}

// keepIdempotence disables idempotence if the acks setting does not support it, unless the user
// requested it explicitly.
func keepIdempotence(fs *flag.FlagSet, k *bench.Kafka) {
	if k.Acks != "all" && !given(fs, "idempotent") {
		k.Idempotent = false
	}
}
