package cli

import (
	"context"

	"github.com/polylog-broker/polylog/gateway/cli/bench"
)

func benchAMQP10Command() Command {
	return Command{
		Name:    "amqp10",
		Summary: "benchmark a broker over AMQP 1.0",
		Usage: `polylog bench amqp10 [flags]

Sends durable messages to durable queues and waits for their outcomes, then receives and accepts them. Reports
end-to-end throughput, publish and delivery latency, and CPU time. The queues are declared and deleted over
AMQP 0-9-1 on the same port.
` + loadHelp,
		Run: runBenchAMQP10,
	}
}

// amqp10Target is the target ratio of Polylog's throughput to the other broker's.
const amqp10Target = 5

func runBenchAMQP10(ctx context.Context, env Env, args []string) int {
	l := env.loadFlags("queues", 1, "use `N` queues; 0: the number of producers or consumers, whichever is larger", "URL", amqp10Target, amqpLatencyTarget)
	fs := l.fs
	var a bench.AMQP10
	fs.StringVar(&a.URL, "url", "amqp://guest:guest@127.0.0.1:5672/", "the broker's `URL`, or comma-separated URLs of its nodes")
	fs.StringVar(&a.Queue, "queue", "polylog-bench", "prefix queue names with `NAME`")
	fs.StringVar(&a.QueueType, "queue-type", "", "declare the queues with `TYPE` as x-queue-type")
	fs.BoolVar(&a.Transient, "transient", false, "send non-durable messages")
	fs.IntVar(&a.Prefetch, "credit", 200, "grant `N` messages of link credit, renewed when half is used")
	fs.BoolVar(&a.AutoAck, "settled", false, "receive pre-settled messages")
	fs.IntVar(&a.Multiple, "multiple", 1, "accept up to `N` messages with one frame")
	trustFlag(fs, "amqps://", &a.Trust)
	if code, ok := env.Parse(fs, args); !ok {
		return code
	}
	loads, err := l.loads()
	if err != nil {
		return env.Misused("%v", err)
	}
	other := a
	other.URL = *l.against
	return l.checkAndDrive(ctx, loads, &a, &other)
}
