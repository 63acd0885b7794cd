package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/logstore/logbench"
)

// sentRate matches the lines that ProducerPerformance prints. The last one is for the whole run.
var sentRate = regexp.MustCompile(`records sent, ([\d.]+) records/sec`)

// compareJavaProducer lets Kafka's own load driver, with default settings, drive both in turn.
func compareJavaProducer(ctx context.Context, start starter, serve, more []string) (err error) {
	fs := flag.NewFlagSet("kafka-java", flag.ContinueOnError)
	megabytes, rounds := fs.Int("megabytes", 500, "data of a round"), fs.Int("rounds", 3, "rounds for each broker and size")
	warmup := fs.Int("warmup", 3, "earlier rounds, in which Java compiles Kafka")
	if err := fs.Parse(more); err != nil {
		return err
	}
	if *megabytes < 1 || *rounds < 1 || *warmup < 0 {
		return errors.New("-megabytes and -rounds must be above 0, and -warmup at least 0")
	}
	ours, theirs, err := start(serve)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, ours.close(), theirs.close()) }()
	for range *warmup {
		if _, _, err := runProducerPerformance(ctx, theirs, 1024, *megabytes); err != nil {
			return err
		}
	}
	t := logbench.Table{Columns: []logbench.Column{{Name: "bytes"}, {Name: "ratio"}, {Name: "rate"}, {Name: "cpu"}}}
	for _, size := range []int{200, 1024} {
		var rates, costs [2][]float64
		for range *rounds {
			for i, b := range []*contestant{ours, theirs} {
				rate, cost, err := runProducerPerformance(ctx, b, size, *megabytes)
				if err != nil {
					return fmt.Errorf("%s: %w", b.name, err)
				}
				rates[i], costs[i] = append(rates[i], rate), append(costs[i], cost)
			}
		}
		cell := func(of [2][]float64, unit logbench.Unit) string {
			return fmt.Sprintf("%v vs %v", logbench.Measurement{Value: logbench.Median(of[0]), Unit: unit}, logbench.Measurement{Value: logbench.Median(of[1]), Unit: unit})
		}
		ratio := fmt.Sprintf("%.2f", logbench.Median(rates[0])/logbench.Median(rates[1]))
		t.Rows = append(t.Rows, []string{strconv.Itoa(size), ratio, cell(rates, logbench.MessagesPerSecond), cell(costs, logbench.Seconds)})
	}
	return t.WriteMarkdown(os.Stdout)
}

// runProducerPerformance returns the records a second, and the broker's CPU seconds per record.
func runProducerPerformance(ctx context.Context, b *contestant, size, megabytes int) (rate, cost float64, err error) {
	classpath, err1 := harness.KafkaClasspath()
	before, err2 := b.processorTime()
	if err := errors.Join(err1, err2); err != nil {
		return 0, 0, err
	}
	records := megabytes * 1e6 / size
	out, err := exec.CommandContext(ctx, "java", "-cp", classpath, "org.apache.kafka.tools.ProducerPerformance", "--bootstrap-server", b.kafka[0],
		"--topic", "java", "--throughput", "-1", "--num-records", strconv.Itoa(records), "--record-size", strconv.Itoa(size)).CombinedOutput()
	lines := sentRate.FindAllSubmatch(out, -1)
	if err != nil || len(lines) == 0 {
		return 0, 0, errors.Join(err, fmt.Errorf("ProducerPerformance has printed:\n%s", out))
	}
	rate, err1 = strconv.ParseFloat(string(lines[len(lines)-1][1]), 64)
	after, err2 := b.processorTime()
	return rate, (after - before) / float64(records), errors.Join(err1, err2)
}
