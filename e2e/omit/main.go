// Command omit leaves out each sync and each condition of a transaction once, and reports those
// that no test misses. Each of them needs a test, or is needless.
//
//	go run ./e2e/omit ./viewlayer/queue
//	go run ./e2e/omit -only take.go -tests ./protocols/amqp ./viewlayer/queue
//	go run ./e2e/omit "$(scripts/sim.sh flag)" ./cluster
//
// The tests are compiled once, with an overlay in which each such site has a switch (sites.go).
// Each test then runs alone, which shows the sites that it reaches. Last, each site is switched
// off for those tests, until one fails (trial.go). A broker that a test builds has no switches.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
)

type options struct {
	packages []string
	tests    string
	only     string
	overlay  string
	effort   time.Duration
}

func main() {
	var o options
	flag.StringVar(&o.tests, "tests", "", "further `packages` whose tests count, separated by spaces")
	flag.StringVar(&o.only, "only", "", "leave out only the sites whose line of the report matches this `expression`")
	flag.StringVar(&o.overlay, "overlay", "", "build on the overlay in this `file`, such as the simulation's")
	flag.DurationVar(&o.effort, "effort", time.Minute, "the processor `time` for the tests of one site")
	flag.Parse()
	if o.packages = flag.Args(); len(o.packages) == 0 {
		fmt.Fprintln(os.Stderr, "usage: omit [FLAG]... PACKAGE...")
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, o, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "omit:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, o options, out io.Writer) error {
	only, err := regexp.Compile(o.only)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "polylog-omit-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	sites, err := writeOverlay(ctx, dir, o, only)
	if err != nil {
		return err
	}
	if len(sites) == 0 {
		return errors.New("no sync and no condition matches")
	}
	t := trial{dir: dir, effort: o.effort, out: out}
	if err := t.survey(ctx, slices.Concat(o.packages, strings.Fields(o.tests))); err != nil {
		return err
	}
	unnoticed := 0
	for _, s := range sites {
		isNoticed, err := t.leaveOut(ctx, s)
		if err != nil {
			return err
		}
		if !isNoticed {
			unnoticed++
		}
	}
	if unnoticed > 0 {
		return fmt.Errorf("%d of %d omissions went unnoticed", unnoticed, len(sites))
	}
	return nil
}
