package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// compareIdle prints the processor time of three nodes without clients, beside three of RabbitMQ.
// Both run at once, so that they meet the same state of the host.
func compareIdle(ctx context.Context, serve, more []string) (err error) {
	fs := flag.NewFlagSet("idle", flag.ContinueOnError)
	seconds := fs.Float64("seconds", 60, "how long the nodes are measured, after half as long to settle")
	if err := fs.Parse(more); err != nil {
		return err
	}
	if *seconds <= 0 {
		return errors.New("-seconds must be above 0")
	}
	ours, theirs, err := beside(3, several(harness.LaunchRabbitMQCluster))(serve)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, ours.close(), theirs.close()) }()
	spent := func(after time.Duration) (a, b float64, err error) {
		sleep(ctx, after)
		a, errA := ours.processorTime()
		b, errB := theirs.processorTime()
		return a, b, errors.Join(errA, errB, ctx.Err())
	}
	length := time.Duration(*seconds * float64(time.Second))
	a0, b0, err0 := spent(length / 2)
	a1, b1, err1 := spent(length)
	if err := errors.Join(err0, err1); err != nil {
		return err
	}
	a, b := (a1-a0) / *seconds, (b1-b0) / *seconds
	fmt.Printf("Three idle nodes take %.1f %% of a core vs %.1f %% for %s, a ratio of %.1f.\n\n", 100*a, 100*b, theirs.name, a/b)
	return nil
}
