package bench

import (
	"context"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/polylog-broker/polylog/logstore/logbench"
)

// Comparison runs two brokers alternately under the same load.
type Comparison struct {
	Ours, Theirs Broker
	TheirName    string // name in the result rows; default: Theirs.Name()
	Load         Load
	Rounds       int // measured rounds per broker
	Warmup       int // unmeasured rounds per broker that run first, to fill caches and let JIT compilers finish
	// Target is the minimum expected ratio of the throughputs. LatencyTarget is the maximum expected
	// ratio of the 99th percentile latencies. 0 means no target.
	Target, LatencyTarget float64
	// Steady is a fraction, up to 1, of the slower broker's throughput. Latencies are compared in a
	// second set of rounds, with both brokers at that rate. 0 skips those rounds.
	Steady float64
}

// tally holds the results of one broker's rounds.
type tally struct {
	broker                                   Broker
	rates, cpu, disk                         []float64
	confirm50, confirm99, arrive50, arrive99 []float64
	unsound                                  []string // descriptions of the rounds whose message counts did not match
}

func (t *tally) add(r *Result) {
	t.rates = append(t.rates, r.Rate())
	t.cpu = append(t.cpu, r.perMessage(r.ServerCPUSeconds))
	t.disk = append(t.disk, r.perMessage(float64(r.ServerWritten)))
	t.confirm50, t.confirm99 = append(t.confirm50, r.ConfirmLatency.P50), append(t.confirm99, r.ConfirmLatency.P99)
	t.arrive50, t.arrive99 = append(t.arrive50, r.DeliverLatency.P50), append(t.arrive99, r.DeliverLatency.P99)
	if !r.Sound() {
		t.unsound = append(t.unsound, fmt.Sprintf("%s: %s", r.Broker, r.sum()))
	}
}

// Run runs the comparison and returns a row for each metric, named after the load and the metric:
// "2+2 rate". With an *UnsoundError, it still returns the rows.
func (c *Comparison) Run(ctx context.Context, logf Logf) ([]logbench.Row, error) {
	load, err := c.Load.withDefaults()
	if err != nil {
		return nil, err
	}
	ours, theirs := &tally{broker: c.Ours}, &tally{broker: c.Theirs}
	name := fmt.Sprintf("%d+%d ", load.Producers, load.Consumers)
	if load.Feature != "" {
		name = load.Feature + " " + name
	}
	if load.Exchange != "" {
		name = load.Exchange + " " + name
		logf("%s exchange, %d queues", load.Exchange, load.Queues)
	}
	logf("%d producers, %d consumers, %s", load.Producers, load.Consumers, speed(load))
	if err := c.inTurn(ctx, load, c.Warmup, logf, ours, theirs); err != nil {
		return nil, err
	}
	is := c.TheirName
	if is == "" {
		is = c.Theirs.Name()
	}
	rows := c.rowsOf(name, is, ours, theirs)
	if load.Rate == 0 {
		rows[0].Target = c.Target
	}
	unsound := append(ours.unsound, theirs.unsound...)
	if c.Steady > 0 {
		load.Rate = c.Steady * min(logbench.Median(ours.rates), logbench.Median(theirs.rates))
		logf("%d producers, %d consumers, %s", load.Producers, load.Consumers, speed(load))
		ours, theirs = &tally{broker: c.Ours}, &tally{broker: c.Theirs}
		if err := c.inTurn(ctx, load, min(c.Warmup, 1), logf, ours, theirs); err != nil {
			return rows, err
		}
		rows = append(rows, c.rowsOf(name+"steady ", is, ours, theirs)...)
		unsound = append(append(unsound, ours.unsound...), theirs.unsound...)
	}
	if len(unsound) > 0 {
		return rows, &UnsoundError{unsound}
	}
	return rows, nil
}

func speed(l Load) string {
	if l.Rate == 0 {
		return "as fast as it goes"
	}
	return perSecond(l.Rate)
}

// UnsoundError means that messages were lost, refused or left over in some round, which makes its
// throughput meaningless.
type UnsoundError struct{ Rounds []string }

func (e *UnsoundError) Error() string {
	return fmt.Sprintf("the message counts do not match in %d rounds; first mismatch: %s", len(e.Rounds), e.Rounds[0])
}

// inTurn runs the rounds, alternating between the two brokers.
func (c *Comparison) inTurn(ctx context.Context, load Load, warmup int, logf Logf, both ...*tally) error {
	for round := 1 - warmup; round <= c.Rounds; round++ {
		for _, t := range both {
			unix.Sync() // one broker's unwritten pages must not slow down the other broker
			r, err := Run(ctx, t.broker, load, func(string, ...any) {})
			if err != nil {
				return err
			}
			which := "warms up"
			if round > 0 {
				t.add(r)
				which = fmt.Sprintf("round %d of %d", round, c.Rounds)
			}
			logf("  %s, %s: %s, p99 of confirms %s, of deliveries %s, processor time of the broker %s a message, of the driver %s; %s", which, r.Broker, perSecond(r.Rate()),
				seconds(r.ConfirmLatency.P99), seconds(r.DeliverLatency.P99), seconds(r.perMessage(r.ServerCPUSeconds)), seconds(r.perMessage(r.DriverCPUSeconds)), r.sum())
		}
	}
	return nil
}

// rowsOf returns rows with the medians, starting with the throughput. It omits a metric that either
// broker lacks.
func (c *Comparison) rowsOf(name, is string, ours, theirs *tally) []logbench.Row {
	row := func(what string, unit logbench.Unit, a, b []float64) logbench.Row {
		return logbench.Row{
			Name: name + what, Is: is,
			Measured: logbench.Measurement{Value: logbench.Median(a), Unit: unit}, Against: logbench.Measurement{Value: logbench.Median(b), Unit: unit},
		}
	}
	rows := []logbench.Row{row("rate", logbench.MessagesPerSecond, ours.rates, theirs.rates)}
	times := func(what string, a, b []float64, target float64) {
		if r := row(what, logbench.Seconds, a, b); r.Measured.Value > 0 && r.Against.Value > 0 {
			r.Target, r.AtMost = target, true
			rows = append(rows, r)
		}
	}
	times("confirm p50", ours.confirm50, theirs.confirm50, 0)
	times("confirm p99", ours.confirm99, theirs.confirm99, c.LatencyTarget)
	times("deliver p50", ours.arrive50, theirs.arrive50, 0)
	times("deliver p99", ours.arrive99, theirs.arrive99, c.LatencyTarget)
	times("cpu", ours.cpu, theirs.cpu, 0)
	// A broker may write nothing for messages that are consumed at once, and then there is no ratio.
	if r := row("disk", logbench.Bytes, ours.disk, theirs.disk); c.Load.Exchange != "" && r.Measured.Value > 0 && r.Against.Value > 0 {
		rows = append(rows, r)
	}
	return rows
}
