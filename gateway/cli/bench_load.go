package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime/pprof"
	"strconv"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/cli/bench"
	"github.com/polylog-broker/polylog/logstore/logbench"
)

// loadHelp is the last part of the usage of the commands that benchmark a broker.
const loadHelp = `
Each message has a sequence number and a timestamp, so the results include losses, duplicates and latency.
For a local broker, they also include CPU time and memory if your user can read them. Progress goes to stderr.

-against runs the same load on a second broker and compares the medians. The brokers alternate for -rounds
rounds, after -warmup rounds. Latency is then compared at a throughput that both can sustain (-steady).
In this mode, -producers and -consumers accept lists such as 1,2,4. See docs/reference/benchmarks.md.

For a cluster, list all node addresses, separated by commas. Connections are assigned round-robin, with
consumers offset by one node. Kafka clients discover the nodes themselves. CPU time and memory are summed.

Exits with status 1 if a confirmed message is missing, messages are left over, or -strict finds a missed target.`

// loadFlags holds the flags that all broker benchmarks share.
type loadFlags struct {
	env Env
	fs  *flag.FlagSet

	producers, consumers          counts
	queues, size, window          *int
	messages                      *int64
	seconds, rate                 *float64
	patience                      *time.Duration
	against, againstName          *string
	rounds, warmup                *int
	steady, target, latencyTarget *float64
	asJSON, asMarkdown, strict    *bool
	profile                       *string
}

// counts is a flag whose value is a list of numbers.
type counts []int

func (c *counts) String() string {
	return strings.Trim(strings.ReplaceAll(fmt.Sprint([]int(*c)), " ", ","), "[]")
}

// Set implements flag.Value.
func (c *counts) Set(s string) error {
	*c = nil
	for part := range strings.SplitSeq(s, ",") {
		n, err := strconv.Atoi(part)
		if err != nil || n < 0 {
			return fmt.Errorf("%q is not a number", part)
		}
		*c = append(*c, n)
	}
	return nil
}

// loadFlags adds the shared flags. queues is the name of the flag for the number of queues or
// partitions, and against is the placeholder for a broker's address. The targets are the default
// target ratios.
func (env Env) loadFlags(queues string, queuesDefault int, queuesHelp, address string, target, latencyTarget float64) *loadFlags {
	fs := env.Flags()
	l := &loadFlags{env: env, fs: fs, producers: counts{1}, consumers: counts{1}}
	fs.Var(&l.producers, "producers", "run `N` producers, each on its own connection")
	fs.Var(&l.consumers, "consumers", "run `N` consumers, each on its own connection; 0 measures only publishing")
	l.queues = fs.Int(queues, queuesDefault, queuesHelp)
	l.size = fs.Int("size", 1024, "message size in `BYTES`")
	l.window = fs.Int("confirm-window", 1000, "let a producer run at most `N` messages ahead of its oldest unconfirmed message")
	l.messages = fs.Int64("messages", 0, "send a total of `N` messages")
	l.seconds = fs.Float64("seconds", 0, "send for `N` seconds (default 5, unless -messages is set)")
	l.rate = fs.Float64("rate", 0, "send a total of `N` messages per second, measuring latency from the scheduled send time; 0: unlimited")
	l.patience = fs.Duration("patience", 15*time.Second, "stop waiting for messages after this `DURATION` without progress")
	l.against = fs.String("against", "", "compare with the broker at `"+address+"`")
	l.againstName = fs.String("against-name", "", "label the second broker `NAME` in the results")
	l.rounds = fs.Int("rounds", 5, "with -against: run `N` rounds per broker")
	l.warmup = fs.Int("warmup", 1, "with -against: run `N` warm-up rounds per broker")
	l.steady = fs.Float64("steady", 0.5, "with -against: compare latency at this `SHARE` of the slower broker's throughput; 0: skip")
	l.target = fs.Float64("target", target, "with -against: the minimum throughput `RATIO`")
	l.latencyTarget = fs.Float64("latency-target", latencyTarget, "with -against: the maximum latency `RATIO`; 0: no limit")
	l.strict = fs.Bool("strict", false, "with -against: fail if a target is missed")
	l.asJSON = fs.Bool("json", false, "print the results as JSON")
	l.asMarkdown = fs.Bool("markdown", false, "with -against: print the results as a Markdown table")
	l.profile = fs.String("cpuprofile", "", "write a CPU profile of the load generator to `FILE`")
	return l
}

// given reports whether a flag was on the command line.
func given(fs *flag.FlagSet, name string) (is bool) {
	fs.Visit(func(f *flag.Flag) { is = is || f.Name == name })
	return is
}

func (l *loadFlags) loads() ([]bench.Load, error) {
	switch {
	case l.fs.NArg() > 0:
		return nil, fmt.Errorf("takes no arguments, got %q", l.fs.Arg(0))
	case *l.asJSON && *l.asMarkdown:
		return nil, errors.New("-json and -markdown are mutually exclusive")
	case len(l.producers) != len(l.consumers):
		return nil, fmt.Errorf("-producers has %d values, but -consumers has %d", len(l.producers), len(l.consumers))
	case *l.against == "" && len(l.producers) > 1:
		return nil, errors.New("several -producers values require -against")
	case *l.against == "" && *l.asMarkdown:
		return nil, errors.New("-markdown requires -against")
	case *l.against == "" && *l.strict:
		return nil, errors.New("-strict requires -against")
	case *l.rounds < 1 || *l.warmup < 0:
		return nil, errors.New("-rounds must be 1 or more, -warmup 0 or more")
	case *l.steady < 0 || *l.steady > 1:
		return nil, errors.New("-steady must be from 0 to 1")
	case *l.messages < 0 || *l.seconds < 0 || *l.seconds > 1e6:
		return nil, errors.New("-messages and -seconds must not be negative, -seconds not over a million")
	}
	if *l.messages == 0 && *l.seconds == 0 {
		*l.seconds = 5
	}
	var loads []bench.Load
	for i, producers := range l.producers {
		if producers == 0 {
			return nil, errors.New("-producers must be at least 1")
		}
		load := bench.Load{
			Producers: producers, Consumers: l.consumers[i], Queues: *l.queues, Size: *l.size, Window: *l.window, Rate: *l.rate,
			Messages: *l.messages, Time: time.Duration(*l.seconds * float64(time.Second)), Patience: *l.patience,
		}
		if load.Queues == 0 {
			load.Queues = max(load.Producers, load.Consumers)
		}
		if err := load.Check(); err != nil {
			return nil, err
		}
		loads = append(loads, load)
	}
	return loads, nil
}

// checkable is a broker whose options come from flags.
type checkable interface {
	bench.Broker
	Check() error
}

// checkAndDrive validates the brokers and runs the loads. It uses theirs only with -against.
func (l *loadFlags) checkAndDrive(ctx context.Context, loads []bench.Load, ours, theirs checkable) int {
	if err := ours.Check(); err != nil {
		return l.env.Misused("%v", err)
	}
	if *l.against == "" {
		return l.drive(ctx, loads, ours, nil)
	}
	if err := theirs.Check(); err != nil {
		return l.env.Misused("-against: %v", err)
	}
	return l.drive(ctx, loads, ours, theirs)
}

// drive runs the loads on one broker, or on two brokers alternately, and prints the results.
func (l *loadFlags) drive(ctx context.Context, loads []bench.Load, ours, theirs bench.Broker) int {
	logf := func(format string, args ...any) { fmt.Fprintf(l.env.Stderr, format+"\n", args...) }
	if *l.profile != "" {
		f, err := os.Create(*l.profile)
		if err != nil {
			return l.env.Failed(err)
		}
		defer f.Close()
		if err := pprof.StartCPUProfile(f); err != nil {
			return l.env.Failed(err)
		}
		defer pprof.StopCPUProfile()
	}
	if theirs == nil {
		return l.driveOne(ctx, loads[0], ours, logf)
	}
	var rows []logbench.Row
	var failed error
	for _, load := range loads {
		c := bench.Comparison{Ours: ours, Theirs: theirs, TheirName: *l.againstName, Load: load, Rounds: *l.rounds, Warmup: *l.warmup, Target: *l.target, LatencyTarget: *l.latencyTarget, Steady: *l.steady}
		some, err := c.Run(ctx, logf)
		rows = append(rows, some...)
		failed = errors.Join(failed, err)
		if ctx.Err() != nil {
			break
		}
	}
	write := logbench.WriteTable
	switch {
	case *l.asJSON:
		write = logbench.WriteJSON
	case *l.asMarkdown:
		write = logbench.WriteMarkdown
	}
	if len(rows) > 0 {
		failed = errors.Join(failed, write(l.env.Stdout, rows))
	}
	if *l.strict {
		failed = errors.Join(failed, missed(rows))
	}
	if failed != nil {
		return l.env.Failed(failed)
	}
	return ExitOK
}

// missed returns an error that names the rows that missed their target, if any did.
func missed(rows []logbench.Row) error {
	var names []string
	for _, r := range rows {
		if !r.OK() {
			names = append(names, r.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return fmt.Errorf("missed the target: %s", strings.Join(names, ", "))
}

func (l *loadFlags) driveOne(ctx context.Context, load bench.Load, b bench.Broker, logf bench.Logf) int {
	result, err := bench.Run(ctx, b, load, logf)
	if err != nil {
		return l.env.Failed(err)
	}
	write := result.WriteTable
	if *l.asJSON {
		write = result.WriteJSON
	}
	if err := write(l.env.Stdout); err != nil {
		return l.env.Failed(err)
	}
	if !result.Sound() {
		return ExitFailed // the printed result explains the failure
	}
	return ExitOK
}
