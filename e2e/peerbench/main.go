// Command peerbench benchmarks Polylog against other brokers on this machine, with one or three
// nodes each. It applies the same load to each broker in turn, and prints the tables for
// docs/reference/benchmarks.md. scripts/bench-peers.sh installs the dependencies and runs it.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/syncgate"
)

// comparison is the broker to compare with, and what `polylog bench` is told about the two.
type comparison struct {
	name  string
	part  string // of polylog bench: amqp, amqp10, stomp, kafka, mqtt or lag
	start starter
	loads []string // flags; "+" separates those of several runs
}

// starter starts Polylog, with more flags for polylog serve, and the broker to compare it with,
// which may be nil. After an error neither runs.
type starter func(serve []string) (ours, theirs *contestant, err error)

// beside starts so many nodes of Polylog, and a peer unless launch is nil.
func beside(nodes int, launch func() (*contestant, error)) starter {
	return func(serve []string) (ours, theirs *contestant, err error) {
		if ours, err = polylog(nodes, serve); err != nil || launch == nil {
			return ours, nil, err
		}
		if theirs, err = launch(); err != nil {
			return nil, nil, errors.Join(err, ours.close())
		}
		return ours, theirs, nil
	}
}

var comparisons = []comparison{
	{"amqp", "amqp", beside(1, one(harness.LaunchRabbitMQ)), []string{"-producers", "1,2,4", "-consumers", "1,2,4"}},
	{"amqp10", "amqp10", beside(1, one(harness.LaunchRabbitMQ)), []string{"-producers", "1,2", "-consumers", "1,2", "-steady", "0", "-latency-target", "0"}},
	{"exchanges", "amqp", beside(1, one(harness.LaunchRabbitMQ)), []string{"-exchange", "fanout,topic,headers", "-steady", "0", "-latency-target", "0"}},
	{"features", "amqp", beside(1, one(harness.LaunchRabbitMQ)), []string{"-feature", "limits,dead-letter,priority", "-steady", "0", "-latency-target", "0"}},
	{"stomp", "stomp", withSTOMP, []string{"-steady", "0"}},
	{"stomp-broadcast", "stomp", withSTOMP, []string{"-broadcast", "-consumers", "1000", "-size", "100", "-target", "10", "-steady", "0"}},
	{"kafka", "kafka", beside(1, one(harness.LaunchKafka, deletesAtOnce)), kafkaLoads("3")},
	{"kafka-synced", "kafka", beside(1, named("Kafka, synced", one(harness.LaunchKafka, deletesAtOnce, synced))), kafkaLoads("3")},
	{"kafka-small", "kafka", beside(1, one(harness.LaunchKafka, deletesAtOnce)), smallBatches},
	{"kafka-small-synced", "kafka", beside(1, named("Kafka, synced", one(harness.LaunchKafka, deletesAtOnce, synced))), smallBatches},
	{"kafka-java", "java", beside(1, one(harness.LaunchKafka)), nil}, // see producerperf.go
	{"kafka-java-synced", "java", beside(1, one(harness.LaunchKafka, synced)), nil},
	{"amqp-large", "amqp", beside(1, one(harness.LaunchRabbitMQ)), largeBodies},
	{"amqp-tls", "amqp", withTLS(rabbitMQWithTLS), []string{"-target", "10", "-steady", "0", "-latency-target", "0"}},
	{"kafka-tls", "kafka", withTLS(kafkaWithTLS), kafkaLoads("3", "-steady", "0")},
	{"permissions", "amqp", limitedAndGuest, []string{"-target", "0.97", "-steady", "0", "-latency-target", "0"}},

	{name: "kafka-transactions", part: "transactions"}, // see transactions.go
	{name: "perftest", part: "perftest"},               // see perftest.go
	{name: "mqtt", part: "mqtt"},                       // see mqtt.go
	{
		// As many queues as there are clients, on the nodes in turn: each queue of RabbitMQ has a leader
		// of its own, so that all nodes have work.
		"amqp-cluster", "amqp", beside(3, named("RabbitMQ, quorum queues", several(harness.LaunchRabbitMQCluster))),
		slices.Concat([]string{"-producers", "1,2,4", "-consumers", "1,2,4", "-queues", "0", "-queue-type", "quorum"}, clusterTargets),
	},
	{"kafka-cluster", "kafka", beside(3, several(harness.LaunchKafkaCluster, deletesAtOnce)), kafkaClusterLoads},
	{"kafka-cluster-synced", "kafka", beside(3, named("Kafka, synced", several(harness.LaunchKafkaCluster, deletesAtOnce, synced))), kafkaClusterLoads},
	{name: "failover", part: "failover"}, // see failover.go
	{name: "idle", part: "idle"},         // see idle.go
	// Ours alone: acknowledged by the one node, read at each.
	{"lag", "lag", beside(3, nil), []string{"-producers", "2"}},
	// It comes last, because its filter of syncs stays on whatever is started later; see everyday.go.
	{name: "everyday", part: "everyday"},
}

// synced gives Kafka the promise that Polylog makes: nothing is acknowledged that is not on the
// disk.
const synced = "log.flush.interval.messages=1"

// deletesAtOnce has Kafka remove the files of a round's topic when that round ends. By default it
// does so a minute later, and then holds up the disk in a round of Polylog.
const deletesAtOnce = "log.segment.delete.delay.ms=0"

// kafkaLoads are those beside Kafka. A virtual machine for Java is fast when it has compiled what
// it runs, which takes it some ten seconds of load.
func kafkaLoads(warmup string, more ...string) []string {
	return append([]string{"-producers", "1,2,4", "-consumers", "1,2,4", "-confirm-window", "10000", "-warmup", warmup}, more...)
}

var smallBatches = strings.Fields(`
	-steady 0 -warmup 3 -compression lz4 +
	-steady 0 -warmup 3 -size 200 -group g +
	-steady 0 -warmup 3 -producers 50 -partitions 1 -confirm-window 1 +
	-steady 0 -warmup 3 -partitions 200`)

var largeBodies = strings.Fields(`
	-steady 0 -latency-target 0 -target 1 -size 262144 -confirm-window 50 -prefetch 50 +
	-steady 0 -latency-target 0 -target 1 -size 1048576 -confirm-window 20 -prefetch 20`)

// clusterTargets is what is asked of three nodes beside three others: the rate alone, and the exit
// status says it.
var clusterTargets = []string{"-target", "2", "-latency-target", "0", "-strict"}

// Three virtual machines share the processors while they compile, so they warm up for longer.
var kafkaClusterLoads = kafkaLoads("5", clusterTargets...)

// contestant is a broker that runs, of one node or several.
type contestant struct {
	name              string
	amqp, kafka, mqtt []string // addresses of the nodes; of a peer, those of its protocol
	groups            []int    // the process groups of the nodes
	close             func() error
	flags             []string // that polylog bench needs to reach it
}

func one(launch func(...string) (*harness.Peer, error), config ...string) func() (*contestant, error) {
	return func() (*contestant, error) {
		p, err := launch(config...)
		if err != nil {
			return nil, err
		}
		at := []string{p.Address}
		return &contestant{name: p.Name, amqp: at, kafka: at, mqtt: at, groups: []int{p.Pid()}, close: p.Close}, nil
	}
}

func several(launch func(int, ...string) (*harness.PeerCluster, error), config ...string) func() (*contestant, error) {
	return func() (*contestant, error) {
		c, err := launch(3, config...)
		if err != nil {
			return nil, err
		}
		them := &contestant{name: c.Name, amqp: c.Addresses(), kafka: c.Addresses(), close: c.Close}
		for _, p := range c.Nodes {
			them.groups = append(them.groups, p.Pid())
		}
		return them, nil
	}
}

// named calls a broker by another name.
func named(name string, launch func() (*contestant, error)) func() (*contestant, error) {
	return func() (*contestant, error) {
		c, err := launch()
		if err == nil {
			c.name = name
		}
		return c, err
	}
}

// polylog starts ours.
func polylog(nodes int, serve []string) (*contestant, error) {
	if nodes == 1 {
		b, err := harness.Launch(harness.Options{Args: serve})
		if err != nil {
			return nil, err
		}
		return polylogOf(b.Close, b), nil
	}
	c, err := harness.LaunchCluster(harness.ClusterOptions{Nodes: nodes, Args: serve})
	if err != nil {
		return nil, err
	}
	return polylogOf(c.Close, c.Nodes...), nil
}

func polylogOf(close func() error, nodes ...*harness.Broker) *contestant {
	us := &contestant{name: "Polylog", close: close}
	for _, b := range nodes {
		us.amqp, us.kafka, us.mqtt = append(us.amqp, b.AMQP), append(us.kafka, b.Kafka), append(us.mqtt, b.MQTT)
		us.groups = append(us.groups, b.Pid())
	}
	return us
}

// between returns which brokers `polylog bench` drives. theirs may be nil.
func (c comparison) between(ours, theirs *contestant) []string {
	switch c.part {
	case "amqp", "amqp10", "stomp":
		return []string{"-url", urls(ours.amqp), "-against", urls(theirs.amqp)}
	case "kafka":
		return []string{"-broker", strings.Join(ours.kafka, ","), "-against", strings.Join(theirs.kafka, ",")}
	}
	return []string{"-broker", ours.kafka[0], "-reader", strings.Join(ours.kafka, ",")}
}

func urls(addresses []string) string {
	var all []string
	for _, a := range addresses {
		if !strings.Contains(a, "://") {
			a = "amqp://" + a + "/"
		}
		all = append(all, a)
	}
	return strings.Join(all, ",")
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	if err != nil {
		fmt.Fprintf(os.Stderr, "peerbench: %v\n", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	fs := flag.NewFlagSet("peerbench", flag.ContinueOnError)
	only := fs.String("only", "", "make only the comparisons `NAME,...` of "+names())
	serve := fs.String("serve", "", "more `FLAGS` for polylog serve, separated by blanks")
	delay := fs.Duration("sync-delay", 0, "make each sync of every broker this `DURATION` longer; Linux only, and not for everyday")
	fs.Usage = func() {
		fmt.Fprint(fs.Output(), "usage: peerbench [flags] [flags of polylog bench amqp, kafka, mqtt or lag]\n\nBehind -- the flags of polylog bench, for all comparisons that are made.\n\n")
		fs.PrintDefaults()
	}
	if err := fs.Parse(args); errors.Is(err, flag.ErrHelp) {
		return nil
	} else if err != nil {
		return err
	}
	chosen := strings.Split(*only, ",")
	for _, name := range chosen {
		if *only != "" && !slices.ContainsFunc(comparisons, func(c comparison) bool { return c.name == name }) {
			return fmt.Errorf("-only names some of %s, not %q", names(), name)
		}
	}
	if *delay > 0 {
		gate, err := syncgate.Open()
		if err != nil {
			return err
		}
		gate.Slow(*delay)
	}
	var failed error
	for _, c := range comparisons {
		if *only != "" && !slices.Contains(chosen, c.name) || ctx.Err() != nil {
			continue
		}
		if err := c.run(ctx, strings.Fields(*serve), fs.Args()); err != nil {
			failed = errors.Join(failed, fmt.Errorf("%s: %w", c.name, err))
		}
	}
	return errors.Join(failed, ctx.Err())
}

// names lists the comparisons.
func names() string {
	var all []string
	for _, c := range comparisons {
		all = append(all, c.name)
	}
	return strings.Join(all, ", ")
}

// run starts both brokers, has `polylog bench` compare them, and ends them.
func (c comparison) run(ctx context.Context, serve, more []string) (err error) {
	switch c.part {
	case "mqtt":
		return compareMQTT(ctx, serve, more)
	case "everyday":
		return compareEveryday(ctx, serve, more)
	case "failover":
		return compareFailover(ctx, serve, more)
	case "idle":
		return compareIdle(ctx, serve, more)
	case "perftest":
		return comparePerfTest(ctx, serve, more)
	case "java":
		return compareJavaProducer(ctx, c.start, serve, more)
	case "transactions":
		return compareTransactions(ctx, serve, more)
	}
	binary, err := harness.Binary()
	if err != nil {
		return err
	}
	ours, theirs, err := c.start(serve)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, ours.close()) }()
	if theirs != nil {
		defer func() { err = errors.Join(err, theirs.close()) }()
	}
	for load := range strings.SplitSeq(strings.Join(c.loads, " "), " + ") {
		err = errors.Join(err, c.bench(ctx, binary, ours, theirs, slices.Concat(strings.Fields(load), more)))
	}
	return err
}

// bench runs `polylog bench` once, and prints its table. theirs may be nil.
func (c comparison) bench(ctx context.Context, binary string, ours, theirs *contestant, load []string) error {
	args := []string{"-markdown"}
	if theirs != nil {
		args = []string{"-json", "-against-name", theirs.name}
	}
	args = slices.Concat([]string{"bench", c.part}, c.between(ours, theirs), ours.flags, args, load)
	fmt.Printf("    polylog %s\n\n", shown(args))
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	var result bytes.Buffer
	if theirs != nil {
		cmd.Stdout = &result
	}
	// It deletes its queues and topics when it is interrupted.
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(os.Interrupt) }, 30*time.Second
	err := cmd.Run()
	if result.Len() > 0 { // a run that failed may have rows too
		err = errors.Join(err, writeTable(os.Stdout, result.Bytes()))
	}
	fmt.Println()
	return err
}

// shown writes arguments as a shell takes them.
func shown(args []string) string {
	quoted := make([]string, len(args))
	for i, a := range args {
		quoted[i] = a
		if strings.ContainsAny(a, " ") {
			quoted[i] = "'" + a + "'"
		}
	}
	return strings.Join(quoted, " ")
}
