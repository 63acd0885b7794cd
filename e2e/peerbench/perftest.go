package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/logstore/logbench"
)

// perfTestLoad is the load of polylog bench amqp, in PerfTest's flags.
const perfTestLoad = "--producers 1 --consumers 1 --size 1024 --flag persistent --confirm 1000 --qos 200 --queue perftest"

// receivedRate matches the line that PerfTest prints each second.
var receivedRate = regexp.MustCompile(`received: (\d+) msg/s`)

// comparePerfTest lets RabbitMQ's own load driver drive both brokers in turn.
func comparePerfTest(ctx context.Context, serve, more []string) (err error) {
	fs := flag.NewFlagSet("perftest", flag.ContinueOnError)
	seconds, rounds := fs.Int("seconds", 10, "length of a round"), fs.Int("rounds", 3, "rounds for each broker")
	warmup := fs.Int("warmup", 10, "seconds before each round, in which Java compiles the driver")
	if err := fs.Parse(more); err != nil {
		return err
	}
	if *seconds < 1 || *rounds < 1 || *warmup < 0 {
		return errors.New("-seconds and -rounds must be above 0, and -warmup at least 0")
	}
	ours, theirs, err := beside(1, one(harness.LaunchRabbitMQ))(serve)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, ours.close(), theirs.close()) }()
	var rates, shares [2][]float64
	for range *rounds {
		for i, b := range []*contestant{ours, theirs} {
			rate, cores, err := runPerfTest(ctx, b.amqp[0], *warmup, *seconds)
			if err != nil {
				return fmt.Errorf("%s: %w", b.name, err)
			}
			fmt.Fprintf(os.Stderr, "%s: %.0f/s\n", b.name, rate)
			rates[i], shares[i] = append(rates[i], rate), append(shares[i], cores)
		}
	}
	rate := func(i int) logbench.Measurement {
		return logbench.Measurement{Value: logbench.Median(rates[i]), Unit: logbench.MessagesPerSecond}
	}
	fmt.Printf("    perf-test %s\n\n", perfTestLoad)
	t := logbench.Table{Columns: []logbench.Column{{Name: "load"}, {Name: "ratio"}, {Name: "rate"}, {Name: "cores that PerfTest takes"}}}
	t.Rows = [][]string{{
		"1+1", fmt.Sprintf("%.2f", rate(0).Value/rate(1).Value), fmt.Sprintf("%v vs %v", rate(0), rate(1)),
		fmt.Sprintf("%.1f vs %.1f", logbench.Median(shares[0]), logbench.Median(shares[1])),
	}}
	return t.WriteMarkdown(os.Stdout)
}

// runPerfTest returns the median of the messages received in each second after the warm-up, and how
// many processors the driver has kept busy.
func runPerfTest(ctx context.Context, address string, warmup, seconds int) (rate, cores float64, err error) {
	root, err := harness.Root()
	if err != nil {
		return 0, 0, err
	}
	args := append([]string{
		"-cp", filepath.Join(root, "bin", "peers", "perftest", "*"), "com.rabbitmq.perf.PerfTest",
		"--uri", "amqp://" + address, "--time", strconv.Itoa(warmup + seconds),
	}, strings.Fields(perfTestLoad)...)
	cmd, began := exec.CommandContext(ctx, "java", args...), time.Now()
	out, err := cmd.CombinedOutput()
	lines := receivedRate.FindAllSubmatch(out, -1)
	if err != nil || len(lines) <= warmup {
		return 0, 0, errors.Join(err, fmt.Errorf("PerfTest has printed:\n%s", out))
	}
	var each []float64
	for _, line := range lines[warmup:] {
		n, _ := strconv.ParseFloat(string(line[1]), 64) // they are digits
		each = append(each, n)
	}
	busy := cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	return logbench.Median(each), busy.Seconds() / time.Since(began).Seconds(), nil
}
