package cli

import (
	"context"

	"github.com/polylog-broker/polylog/gateway/bench"
)

func benchAMQP10Command() Command {
	return Command{
		Name:    "amqp10",
		Summary: "drive a broker through AMQP 1.0",
		Usage: `polylog bench amqp10 [flags]

Sends durable messages to durable queues of a broker and waits for their outcomes, receives and accepts them, and prints how many a second went all the way, how
long they took to be accepted and delivered, and what processor time that cost. The queues are made and deleted through AMQP 0-9-1 on the same port.
` + loadHelp,
		Run: runBenchAMQP10,
	}
}

// amqp10Target is how many times the other broker's rate should be reached.
const amqp10Target = 5

func runBenchAMQP10(ctx context.Context, env Env, args []string) int {
	l := env.loadFlags("queues", 1, "spread the messages over `N` queues; 0: as many as there are producers, or consumers if they are more", "URL", amqp10Target, amqpLatencyTarget)
	fs := l.fs
	var a bench.AMQP10
	fs.StringVar(&a.URL, "url", "amqp://guest:guest@127.0.0.1:5672/", "drive the broker at `URL`, or its nodes at several with commas between")
	fs.StringVar(&a.Queue, "queue", "polylog-bench", "queues whose names begin with `NAME`")
	fs.StringVar(&a.QueueType, "queue-type", "", "declare the queues with `TYPE` as x-queue-type")
	fs.BoolVar(&a.Transient, "transient", false, "send messages that are not durable")
	fs.IntVar(&a.Prefetch, "credit", 200, "a consumer gives each link a credit of `N` messages, and renews it when half is used")
	fs.BoolVar(&a.AutoAck, "settled", false, "receive messages that are settled already")
	fs.IntVar(&a.Multiple, "multiple", 1, "accept up to `N` messages with one frame")
	trustFlag(fs, "amqps://", &a.Trust)
	if code, ok := env.Parse(fs, args); !ok {
		return code
	}
	loads, err := l.loads()
	if err == nil {
		err = a.Check()
	}
	if err != nil {
		return env.Misused("%v", err)
	}
	if *l.against == "" {
		return l.drive(ctx, loads, &a, nil)
	}
	other := a
	other.URL = *l.against
	if err := other.Check(); err != nil {
		return env.Misused("-against: %v", err)
	}
	return l.drive(ctx, loads, &a, &other)
}
