package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime/pprof"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/logstore/logbench"
)

func benchCommand() Command {
	return Command{
		Name:    "bench",
		Summary: "benchmark the log or a running broker",
		Usage: `polylog bench PART

Benchmarks the log on this machine, or measures the throughput and latency of a running broker.`,
		Run: func(ctx context.Context, env Env, args []string) int {
			return Dispatch(ctx, env, []Command{benchLogCommand(), benchAMQPCommand(), benchAMQP10Command(), benchKafkaCommand(), benchMQTTCommand(), benchSTOMPCommand(), benchLagCommand()}, args)
		},
	}
}

func benchLogCommand() Command {
	var list strings.Builder
	names, whats := logbench.Names()
	for i := range names {
		fmt.Fprintf(&list, "\n  %-12s  %s", names[i], whats[i])
	}
	return Command{
		Name:    "log",
		Summary: "benchmark the log, mostly against raw I/O on the same disk",
		Usage: `polylog bench log [flags]

Benchmarks the log, and prints each result with its baseline, their ratio and the target ratio. Throughput is the
median of rounds that alternate with the baseline. Progress goes to stderr. See docs/reference/benchmarks.md.

A full run writes at full disk speed for about eight minutes, and needs up to 20 GiB of disk and 4 GiB of memory.
Use a real disk on an idle machine. Data goes to a temporary directory under the current directory or DIR.

measurements:` + list.String(),
		Run: runBenchLog,
	}
}

// holdWord is the argument that starts a helper process, which keeps a log open for the benchmark
// that started it.
const holdWord = "hold"

func runBenchLog(ctx context.Context, env Env, args []string) int {
	if len(args) > 0 && args[0] == holdWord {
		if err := logbench.Hold(ctx, args[1:], os.Stdin, env.Stdout); err != nil {
			return env.Failed(err)
		}
		return ExitOK
	}
	fs := env.Flags()
	dir := fs.String("dir", ".", "create the temporary directory under `DIR`, which must be on a real disk, not a tmpfs")
	seconds := fs.Float64("seconds", 2, "run each side of a comparison for five rounds of `N` seconds")
	only := fs.String("only", "", "run only the measurements `NAME,...`; append selects all append-* measurements")
	messages := fs.Int("messages", 20_000_000, "the number of `MESSAGES` in the waiting measurement")
	asJSON := fs.Bool("json", false, "print the results as JSON")
	asMarkdown := fs.Bool("markdown", false, "print the results as a Markdown table")
	profile := fs.String("cpuprofile", "", "write a CPU profile of the run to `FILE`")
	if code, ok := env.Parse(fs, args); !ok {
		return code
	}
	c := logbench.Config{
		Dir: *dir, Round: time.Duration(*seconds * float64(time.Second)), Scale: logbench.Scale{Messages: *messages},
		Logf: func(format string, args ...any) { fmt.Fprintf(env.Stderr, format+"\n", args...) },
	}
	if *only != "" {
		c.Only = strings.Split(*only, ",")
	}
	if code := env.checkBenchLog(fs, c, *asJSON && *asMarkdown); code != ExitOK {
		return code
	}
	rows, err := benchLog(ctx, c, *profile)
	write := logbench.WriteTable
	switch {
	case *asJSON:
		write = logbench.WriteJSON
	case *asMarkdown:
		write = logbench.WriteMarkdown
	}
	if err == nil || len(rows) > 0 {
		err = errors.Join(err, write(env.Stdout, rows))
	}
	if err != nil {
		return env.Failed(err)
	}
	return ExitOK
}

func (env Env) checkBenchLog(fs *flag.FlagSet, c logbench.Config, twoForms bool) int {
	switch {
	case fs.NArg() > 0:
		return env.Misused("takes no arguments, got %q", fs.Arg(0))
	case c.Round <= 0:
		return env.Misused("-seconds must be more than 0")
	case c.Scale.Messages <= 0:
		return env.Misused("-messages must be more than 0")
	case twoForms:
		return env.Misused("-json and -markdown are mutually exclusive")
	}
	if err := logbench.Check(c.Only); err != nil {
		return env.Misused("%v", err)
	}
	return ExitOK
}

// benchLog runs the measurements in a temporary directory.
func benchLog(ctx context.Context, c logbench.Config, profile string) (rows []logbench.Row, err error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	c.Child = []string{self, "bench", "log", holdWord}
	if c.Dir, err = os.MkdirTemp(c.Dir, "polylog-bench-"); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(c.Dir)) }()
	if profile != "" {
		f, err := os.Create(profile)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		if err := pprof.StartCPUProfile(f); err != nil {
			return nil, err
		}
		defer pprof.StopCPUProfile()
	}
	return logbench.Run(ctx, c)
}
