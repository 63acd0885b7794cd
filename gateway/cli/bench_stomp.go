package cli

import (
	"context"

	"github.com/polylog-broker/polylog/gateway/cli/bench"
	"github.com/polylog-broker/polylog/gateway/cli/stompclient"
)

func benchSTOMPCommand() Command {
	return Command{
		Name:    "stomp",
		Summary: "benchmark a broker over STOMP",
		Usage: `polylog bench stomp [flags]

Sends persistent messages with receipts to auto-delete queues, then consumes and acknowledges them.
Reports end-to-end throughput, latency and CPU time. -broadcast sends to one topic instead, and each
consumer receives every message without acknowledging it.
` + loadHelp,
		Run: runBenchSTOMP,
	}
}

func runBenchSTOMP(ctx context.Context, env Env, args []string) int {
	l := env.loadFlags("queues", 1, "use `N` queues; 0: the number of producers or consumers, whichever is larger", "URL", 5, 0)
	fs := l.fs
	var s stompclient.Load
	fs.StringVar(&s.URL, "url", "stomp://127.0.0.1:61613", "the broker's `URL` (stomp://user:password@host:port/vhost), or comma-separated URLs of its nodes")
	fs.StringVar(&s.Name, "name", "polylog-bench", "prefix queue and topic names with `NAME`")
	fs.IntVar(&s.Prefetch, "prefetch", 1000, "allow `N` unacknowledged messages per consumer")
	fs.IntVar(&s.Backlog, "backlog", 5000, "with -broadcast: pause producers while `N` messages or 50,000 copies are in flight")
	broadcasts := fs.Bool("broadcast", false, "send each message to all consumers")
	trustFlag(fs, "stomps://", &s.Trust)
	if code, ok := env.Parse(fs, args); !ok {
		return code
	}
	loads, err := l.loads()
	if *broadcasts {
		loads, err = l.broadcastLoads()
	}
	if err != nil {
		return env.Misused("%v", err)
	}
	var brokers [2]bench.Broker
	for i, url := range []string{s.URL, *l.against} {
		s.URL = url
		if i > 0 && url == "" {
			break
		}
		driver, err := stompclient.NewDriver(s)
		if err != nil {
			return env.Misused("%v", err)
		}
		brokers[i] = driver.(bench.Broker)
	}
	return l.drive(ctx, loads, brokers[0], brokers[1])
}
