package cli

import (
	"context"

	"github.com/polylog-broker/polylog/gateway/bench"
	"github.com/polylog-broker/polylog/gateway/internal/stompclient"
)

func benchSTOMPCommand() Command {
	return Command{
		Name:    "stomp",
		Summary: "drive a broker through STOMP",
		Usage: `polylog bench stomp [flags]

Sends persistent messages with receipts to queues whose consumers acknowledge, and prints how many a
second arrived, how long they took, and what processor time that cost. With -broadcast they go to one
topic, and each consumer gets all of them without acknowledging. The queues go with their consumers.
` + loadHelp,
		Run: runBenchSTOMP,
	}
}

func runBenchSTOMP(ctx context.Context, env Env, args []string) int {
	l := env.loadFlags("queues", 1, "spread producers and consumers over `N` queues; 0: one for each", "URL", 5, 0)
	fs := l.fs
	var s stompclient.Load
	fs.StringVar(&s.URL, "url", "stomp://127.0.0.1:61613", "drive the broker at `URL` (stomp://user:password@host:port/vhost), or its nodes at several with commas between")
	fs.StringVar(&s.Name, "name", "polylog-bench", "begin the names of the queues or the topic with `NAME`")
	fs.IntVar(&s.Prefetch, "prefetch", 1000, "a queue's consumer may have `N` unacknowledged messages")
	fs.IntVar(&s.Backlog, "backlog", 5000, "with -broadcast: producers wait while `N` messages, or 50,000 copies, are undelivered")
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
