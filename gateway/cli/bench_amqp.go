package cli

import (
	"context"
	"errors"
	"strings"

	"github.com/polylog-broker/polylog/gateway/cli/bench"
)

func benchAMQPCommand() Command {
	return Command{
		Name:    "amqp",
		Summary: "benchmark a broker over AMQP 0-9-1",
		Usage: `polylog bench amqp [flags]

Publishes persistent messages with confirms to durable queues, then consumes and acknowledges them. Reports
end-to-end throughput, confirm and delivery latency, and CPU time. The queues are deleted afterwards.

-exchange routes the messages to 10 queues (-queues), with a target ratio of 10. A fanout exchange copies each
message to every queue. With a topic or headers exchange, each message matches one binding. A missing or
misrouted message fails the run.

-feature has a target ratio of 8. "limits" sets a TTL and a length limit that are never reached. "dead-letter"
rejects each message, and counts it when its dead letter arrives. "priority" cycles through five priorities.
` + loadHelp,
		Run: runBenchAMQP,
	}
}

// These targets are ratios to the other broker: the minimum throughput, and the maximum 99th
// percentile latencies.
const (
	amqpTarget        = 4
	amqpLatencyTarget = 1
)

// These are the defaults of -queues and -target when -exchange is set.
const (
	exchangeQueues = 10
	exchangeTarget = 10
)

const featureTarget = 8

func runBenchAMQP(ctx context.Context, env Env, args []string) int {
	l := env.loadFlags("queues", 1, "use `N` queues; 0: the number of producers or consumers, whichever is larger", "URL", amqpTarget, amqpLatencyTarget)
	fs := l.fs
	var a bench.AMQP
	fs.StringVar(&a.URL, "url", "amqp://guest:guest@127.0.0.1:5672/", "the broker's `URL`, or comma-separated URLs of its nodes")
	fs.StringVar(&a.Queue, "queue", "polylog-bench", "prefix queue names with `NAME`")
	fs.StringVar(&a.QueueType, "queue-type", "", "declare the queues with `TYPE` as x-queue-type")
	fs.BoolVar(&a.Transient, "transient", false, "publish transient messages")
	fs.IntVar(&a.Prefetch, "prefetch", 200, "allow `N` unacknowledged messages per consumer; 0: unlimited")
	fs.BoolVar(&a.AutoAck, "auto-ack", false, "consume without acknowledgements")
	fs.IntVar(&a.Multiple, "multiple", 1, "acknowledge up to `N` messages with one frame")
	exchanges := fs.String("exchange", "", "publish through an exchange of this `TYPE`: fanout, topic or headers; can be a list with -against")
	bindings := fs.Int("bindings", 0, "give a topic or headers exchange `N` bindings (default 1000 and 100)")
	features := fs.String("feature", "", "use this queue `FEATURE`: limits, dead-letter or priority; can be a list with -against")
	trustFlag(fs, "amqps://", &a.Trust)
	if code, ok := env.Parse(fs, args); !ok {
		return code
	}
	loads, err := l.routedLoads(*exchanges, *bindings)
	if err == nil {
		loads, err = l.withFeatures(loads, *features)
	}
	if err != nil {
		return env.Misused("%v", err)
	}
	other := a
	other.URL = *l.against
	return l.checkAndDrive(ctx, loads, &a, &other)
}

// routedLoads returns the loads for each exchange type of a comma-separated list.
func (l *loadFlags) routedLoads(exchanges string, bindings int) (routed []bench.Load, err error) {
	if strings.Contains(exchanges, ",") && *l.against == "" {
		return nil, errors.New("several -exchange values require -against")
	}
	if exchanges != "" && !given(l.fs, "queues") {
		*l.queues = exchangeQueues
	}
	if exchanges != "" && !given(l.fs, "target") {
		*l.target = exchangeTarget
	}
	loads, err := l.loads()
	if err != nil {
		return nil, err
	}
	for exchange := range strings.SplitSeq(exchanges, ",") {
		for _, load := range loads {
			load.Routing = bench.Routing{Exchange: exchange, Bindings: bindings}
			if err := load.Check(); err != nil {
				return nil, err
			}
			routed = append(routed, load)
		}
	}
	return routed, nil
}

// withFeatures returns the loads for each feature of a comma-separated list.
func (l *loadFlags) withFeatures(loads []bench.Load, features string) (all []bench.Load, err error) {
	if strings.Contains(features, ",") && *l.against == "" {
		return nil, errors.New("several -feature values require -against")
	}
	if features != "" && !given(l.fs, "target") {
		*l.target = featureTarget
	}
	for feature := range strings.SplitSeq(features, ",") {
		for _, load := range loads {
			load.Feature = feature
			if err := load.Check(); err != nil {
				return nil, err
			}
			all = append(all, load)
		}
	}
	return all, nil
}
