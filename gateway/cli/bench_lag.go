package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/cli/bench"
)

func benchLagCommand() Command {
	return Command{
		Name:    "lag",
		Summary: "measure replication lag between nodes",
		Usage: `polylog bench lag -broker HOST:PORT -reader HOST:PORT,... [flags]

Produces Kafka records to a temporary topic on one node, fetches them from another, and reports the time from
acknowledgement to arrival. It first finds the maximum throughput, then measures at a fraction of it (-share),
for -rounds rounds per reader. List the producing node as a reader too, to see the latency of fetching alone.

"early" is the fraction of records that arrived before their acknowledgement. Their lag counts as 0.

Exits with status 1 if an acknowledged record is missing, or a reader's p99 lag exceeds -limit.`,
		Run: runBenchLag,
	}
}

type lagFlags struct {
	l                  bench.Lag
	readers            string
	seconds            float64
	limit              time.Duration
	asJSON, asMarkdown bool
	fs                 *flag.FlagSet
}

func (env Env) lagFlags() *lagFlags {
	fs := env.Flags()
	f := &lagFlags{fs: fs}
	l := &f.l
	kafkaFlags(fs, &l.Kafka)
	fs.StringVar(&f.readers, "reader", "", "fetch from each of these comma-separated `HOST:PORT` addresses in turn")
	fs.IntVar(&l.Load.Producers, "producers", 1, "run `N` producers, each on its own connection")
	fs.IntVar(&l.Load.Queues, "partitions", 0, "use `N` partitions; 0: one per producer")
	fs.IntVar(&l.Load.Size, "size", 1024, "message size in `BYTES`")
	fs.IntVar(&l.Load.Window, "confirm-window", 10_000, "let a producer run at most `N` messages ahead of its oldest unconfirmed message")
	fs.Float64Var(&f.seconds, "seconds", 5, "run each round for `N` seconds")
	fs.Float64Var(&l.Load.Rate, "rate", 0, "send a total of `N` messages per second, instead of using -share")
	fs.Float64Var(&l.Share, "share", 0.5, "measure at this `SHARE` of the maximum throughput")
	fs.DurationVar(&l.Load.Patience, "patience", 15*time.Second, "stop waiting for messages after this `DURATION` without progress")
	fs.IntVar(&l.Rounds, "rounds", 5, "run `N` rounds per reader")
	fs.IntVar(&l.Warmup, "warmup", 1, "run `N` warm-up rounds")
	fs.DurationVar(&f.limit, "limit", 0, "fail if the p99 lag exceeds this `DURATION`; 0: no limit")
	fs.BoolVar(&f.asJSON, "json", false, "print the results as JSON")
	fs.BoolVar(&f.asMarkdown, "markdown", false, "print the results as a Markdown table")
	return f
}

// check fills in the defaults, or returns an error if the flags are invalid.
func (f *lagFlags) check() error {
	l := &f.l
	switch {
	case f.fs.NArg() > 0:
		return fmt.Errorf("takes no arguments, got %q", f.fs.Arg(0))
	case f.asJSON && f.asMarkdown:
		return errors.New("-json and -markdown are mutually exclusive")
	case l.Rounds < 1 || l.Warmup < 0:
		return errors.New("-rounds must be 1 or more, -warmup 0 or more")
	case f.seconds <= 0 || f.seconds > 1e6:
		return errors.New("-seconds must be more than 0 and not over a million")
	case l.Load.Producers < 1:
		return errors.New("-producers must be at least 1")
	}
	if f.readers != "" {
		l.Readers = strings.Split(f.readers, ",")
	}
	if l.Load.Queues == 0 {
		l.Load.Queues = l.Load.Producers
	}
	l.Load.Time = time.Duration(f.seconds * float64(time.Second))
	return l.Check()
}

func runBenchLag(ctx context.Context, env Env, args []string) int {
	f := env.lagFlags()
	if code, ok := env.Parse(f.fs, args); !ok {
		return code
	}
	keepIdempotence(f.fs, &f.l.Kafka)
	if err := f.check(); err != nil {
		return env.Misused("%v", err)
	}
	results, err := f.l.Run(ctx, func(format string, args ...any) { fmt.Fprintf(env.Stderr, format+"\n", args...) })
	write := bench.WriteLagTable
	switch {
	case f.asJSON:
		write = bench.WriteLagJSON
	case f.asMarkdown:
		write = bench.WriteLagMarkdown
	}
	if len(results) > 0 {
		err = errors.Join(err, write(env.Stdout, results))
	}
	if err = errors.Join(err, tooLong(results, f.limit)); err != nil {
		return env.Failed(err)
	}
	return ExitOK
}

// tooLong returns an error that names the readers whose 99th percentile exceeds the limit. A limit
// of 0 disables the check.
func tooLong(results []bench.LagResult, limit time.Duration) (err error) {
	for _, r := range results {
		if limit > 0 && r.Lag.P99 > limit.Seconds() {
			p99 := time.Duration(r.Lag.P99 * float64(time.Second))
			err = errors.Join(err, fmt.Errorf("the 99th percentile at %s is %v, longer than %v", r.Reader, p99, limit))
		}
	}
	return err
}
