package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/syncgate"
	"github.com/polylog-broker/polylog/logstore/logbench"
)

// The comparison "everyday" runs common clients with their default settings, at modest rates, on
// quick and on slow disks. everyday_loads.go has the clients, and everyday_trial.go the measuring.

// The peers, as a load names them.
const (
	rabbitMQ  = "RabbitMQ"
	kafka     = "Kafka"
	mosquitto = "Mosquitto"
)

// These settings make one node wait for the disk no more than the peers that do not fsync.
const (
	syncInterval = "sync.policy=interval"
	deliverEarly = "sync.deliver_early=all"
)

// everydayLoad gives one line of the table for each delay and setting.
type everydayLoad struct {
	name     string
	peers    []string // that do the job together
	nodes    int      // the only number of nodes that it runs on; 0: any
	run      func(context.Context, *trial) error
	settings []string // a single node is also measured with each of these
}

var everydayLoads = []everydayLoad{
	{"librdkafka", []string{kafka}, 0, librdkafka, []string{syncInterval}},
	{"java", []string{kafka}, 0, javaClient, []string{syncInterval}},
	{"classic-1", []string{rabbitMQ}, 1, confirms("classic", 1), []string{syncInterval, deliverEarly}},
	{"classic-12", []string{rabbitMQ}, 1, confirms("classic", 12), []string{syncInterval, deliverEarly}},
	{"quorum-1", []string{rabbitMQ}, 0, confirms("quorum", 1), nil},
	{"quorum-12", []string{rabbitMQ}, 0, confirms("quorum", 12), nil},
	{"workers", []string{rabbitMQ}, 0, workers{20 * time.Millisecond, steadyJob, 1}.run, nil},
	{"workers-50", []string{rabbitMQ}, 0, workers{50 * time.Millisecond, steadyJob, 1}.run, nil},
	{"workers-100", []string{rabbitMQ}, 0, workers{100 * time.Millisecond, steadyJob, 1}.run, nil},
	{"workers-random", []string{rabbitMQ}, 0, workers{50 * time.Millisecond, randomJob, 1}.run, nil},
	{"workers-prefetch-2", []string{rabbitMQ}, 0, workers{50 * time.Millisecond, randomJob, 2}.run, nil},
	{"rpc-transient", []string{rabbitMQ}, 1, rpc{"classic", amqp.Transient}.run, nil},
	{"rpc-persistent", []string{rabbitMQ}, 0, rpc{"quorum", amqp.Persistent}.run, nil},
	{"paho", []string{mosquitto}, 0, paho, []string{syncInterval, deliverEarly}},
	{"amqp-to-kafka", []string{rabbitMQ, kafka}, 0, amqpToKafka, nil},
	{"get-ack", []string{rabbitMQ}, 0, polling(false).run, nil},
	{"get-requeue", []string{rabbitMQ}, 0, polling(true).run, nil},
	{"connect-publish", []string{rabbitMQ}, 0, request(connectAndPublish).run, nil},
	{"reply-queue", []string{rabbitMQ}, 0, onChannel(replyQueue).run, nil},
	{"tx", []string{rabbitMQ}, 0, request(transact).run, nil},
	{"rebind", []string{rabbitMQ}, 0, request(rebind).run, nil},
	{"mqtt-wake", []string{mosquitto}, 0, request(wakeDevice).run, nil},
	{"mqtt-retained", []string{mosquitto}, 0, request(readRetained).run, nil},
	{"produce-once", []string{kafka}, 0, request(produceOnce).run, nil},
}

// everyday is what the flags ask for.
type everyday struct {
	loads          []everydayLoad
	nodes          []int
	delays         []time.Duration
	length, warmup time.Duration
	rate           int
	alone          bool
	defaultsOnly   bool
}

func parseEveryday(args []string) (e everyday, err error) {
	var names []string
	for _, l := range everydayLoads {
		names = append(names, l.name)
	}
	fs := flag.NewFlagSet("everyday", flag.ContinueOnError)
	loads := fs.String("loads", strings.Join(names, ","), "run only the loads `NAME,...`")
	nodes, delays := fs.String("nodes", "1,3", "numbers of nodes: 1, 3 or both"), fs.String("delays", "0s,4ms", "what each sync takes longer")
	seconds := fs.Float64("seconds", 10, "how long each line is measured on each broker")
	warmup := fs.Float64("warmup", 20, "seconds in which Java compiles Kafka; each load also runs a quarter of that unmeasured")
	fs.IntVar(&e.rate, "rate", 1000, "messages a second, where publishers do not wait for each confirm")
	fs.BoolVar(&e.alone, "alone", false, "measure Polylog without peers")
	fs.BoolVar(&e.defaultsOnly, "defaults", false, "leave out the lines for "+syncInterval+" and "+deliverEarly)
	if err := fs.Parse(args); err != nil {
		return e, err
	}
	if *seconds <= 0 || *warmup < 0 || e.rate < 1 || fs.NArg() > 0 {
		return e, errors.New("-seconds and -rate must be above 0 and -warmup at least 0, and only flags may follow")
	}
	e.length, e.warmup = time.Duration(*seconds*float64(time.Second)), time.Duration(*warmup*float64(time.Second))
	for name := range strings.SplitSeq(*loads, ",") {
		i := slices.Index(names, name)
		if i < 0 {
			return e, fmt.Errorf("-loads names some of %s, not %q", strings.Join(names, ", "), name)
		}
		e.loads = append(e.loads, everydayLoads[i])
	}
	for word := range strings.SplitSeq(*nodes, ",") {
		n, _ := strconv.Atoi(word) // what is no number gives 0
		if n != 1 && n != 3 {
			return e, fmt.Errorf("-nodes takes 1 and 3, not %q", word)
		}
		e.nodes = append(e.nodes, n)
	}
	for word := range strings.SplitSeq(*delays, ",") {
		d, err := time.ParseDuration(word)
		if err != nil || d < 0 {
			return e, fmt.Errorf("-delays takes times such as 4ms, not %q", word)
		}
		e.delays = append(e.delays, d)
	}
	return e, nil
}

// compareEveryday prints a table for each number of nodes. A load that fails leaves the others.
func compareEveryday(ctx context.Context, serve, more []string) error {
	e, err := parseEveryday(more)
	if errors.Is(err, flag.ErrHelp) {
		return nil
	} else if err != nil {
		return err
	}
	gate, err := syncgate.Open()
	if err != nil {
		return err
	}
	for _, nodes := range e.nodes {
		if ctx.Err() == nil {
			err = errors.Join(err, e.compare(ctx, gate, nodes, serve))
		}
	}
	return err
}

func (e everyday) compare(ctx context.Context, gate *syncgate.Gate, nodes int, serve []string) (err error) {
	loads := slices.DeleteFunc(slices.Clone(e.loads), func(l everydayLoad) bool { return l.nodes != 0 && l.nodes != nodes })
	// Groups form at once on both, as the harness sets it for Kafka.
	serve = append([]string{"--set", "group.initial_delay=0s"}, serve...)
	ours, err := polylog(nodes, serve)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, ours.close()) }()
	peers, err := e.launchPeers(loads, nodes)
	for _, p := range peers {
		defer func() { err = errors.Join(err, p.close()) }()
	}
	if err == nil && peers[kafka] != nil {
		err = warmKafka(ctx, peers[kafka].kafka, e.warmup)
	}
	if err != nil {
		return err
	}
	table := logbench.Table{Columns: []logbench.Column{{Name: "load"}, {Name: "beside"}, {Name: "each sync"}}}
	for _, c := range everydayColumns {
		table.Columns = append(table.Columns, logbench.Column{Name: c.name})
	}
	for _, l := range loads {
		if ctx.Err() != nil {
			break
		}
		if nodes > 1 || e.defaultsOnly {
			l.settings = nil
		}
		rows, failed := e.compareLoad(ctx, gate, l, serve, ours, together(l.peers, peers))
		table.Rows, err = append(table.Rows, rows...), errors.Join(err, failed)
	}
	fmt.Printf("Nodes: %d\n\n", nodes)
	defer fmt.Println()
	return errors.Join(err, table.WriteMarkdown(os.Stdout))
}

// launchPeers starts the peers of the loads, all at once. After an error it returns those that run.
func (e everyday) launchPeers(loads []everydayLoad, nodes int) (peers map[string]*contestant, err error) {
	launchers := map[string]func() (*contestant, error){
		rabbitMQ: one(harness.LaunchRabbitMQ), kafka: one(harness.LaunchKafka), mosquitto: one(harness.LaunchMosquitto),
	}
	if nodes > 1 { // Mosquitto has no cluster
		launchers = map[string]func() (*contestant, error){rabbitMQ: several(harness.LaunchRabbitMQCluster), kafka: several(harness.LaunchKafkaCluster)}
	}
	peers = map[string]*contestant{}
	var mu sync.Mutex
	var starting sync.WaitGroup
	for name, launch := range launchers {
		if e.alone || !slices.ContainsFunc(loads, func(l everydayLoad) bool { return slices.Contains(l.peers, name) }) {
			continue
		}
		starting.Go(func() {
			p, failed := launch()
			mu.Lock()
			defer mu.Unlock()
			err = errors.Join(err, failed)
			if failed == nil {
				peers[name] = p
			}
		})
	}
	starting.Wait()
	return peers, err
}

// together returns some peers as one broker, or nil if one of them does not run.
func together(names []string, peers map[string]*contestant) *contestant {
	all := &contestant{name: strings.Join(names, " and ")}
	for _, name := range names {
		p := peers[name]
		if p == nil {
			return nil
		}
		all.groups = append(all.groups, p.groups...)
		switch name {
		case rabbitMQ:
			all.amqp = p.amqp
		case kafka:
			all.kafka = p.kafka
		case mosquitto:
			all.mqtt = p.mqtt
		}
	}
	return all
}

// compareLoad returns a load's lines of the table. theirs may be nil. For each of the load's
// settings it starts another node, with the flags in serve.
func (e everyday) compareLoad(ctx context.Context, gate *syncgate.Gate, l everydayLoad, serve []string, ours, theirs *contestant) (rows [][]string, err error) {
	measure := func(b *contestant) ([]outcome, error) {
		began := time.Now()
		outcomes, err := e.measure(ctx, gate, l, b, b == theirs)
		if err != nil {
			return nil, fmt.Errorf("%s on %s: %w", l.name, b.name, err)
		}
		fmt.Fprintf(os.Stderr, "%s on %s: measured in %.0f s\n", l.name, b.name, time.Since(began).Seconds())
		for k, o := range outcomes {
			if len(o.jobs) > 0 {
				fmt.Fprintf(os.Stderr, "  +%v: the mean wait is %.1f ms, and the nodes finish %v jobs\n", e.delays[k], 1000*mean(o.deliveries), o.jobs)
			}
		}
		return outcomes, nil
	}
	own, err := measure(ours)
	if err != nil {
		return nil, err
	}
	var peer []outcome
	beside := ""
	if theirs != nil {
		if peer, err = measure(theirs); err != nil {
			return nil, err
		}
		beside = theirs.name
	}
	rows = e.rows(l.name, beside, own, peer)
	for _, setting := range l.settings {
		b, err := polylog(1, slices.Concat(serve, []string{"--set", setting}))
		if err != nil {
			return rows, err
		}
		b.name += " with " + setting
		own, err := measure(b)
		if err := errors.Join(err, b.close()); err != nil {
			return rows, err
		}
		rows = append(rows, e.rows(l.name+", "+setting, beside, own, peer)...)
	}
	return rows, nil
}

// rows returns a line of the table for each delay. theirs may be nil.
func (e everyday) rows(load, beside string, ours, theirs []outcome) (rows [][]string) {
	for i, delay := range e.delays {
		row := []string{load, beside, fmt.Sprintf("+%g ms", delay.Seconds()*1000)}
		for _, c := range everydayColumns {
			if strings.HasPrefix(c.name, "confirm") && len(ours[i].confirms) == 0 { // as for workers
				row = append(row, "")
			} else if theirs == nil {
				row = append(row, c.figure(ours[i]).String())
			} else {
				row = append(row, c.compare(ours[i], theirs[i]))
			}
		}
		rows = append(rows, row)
	}
	return rows
}

type everydayColumn struct {
	name  string
	unit  logbench.Unit
	value func(outcome) float64
}

var everydayColumns = []everydayColumn{
	{"rate", logbench.MessagesPerSecond, func(o outcome) float64 { return o.rate }},
	{"confirm p50", logbench.Seconds, func(o outcome) float64 { return percentile(o.confirms, 50) }},
	{"confirm p99", logbench.Seconds, func(o outcome) float64 { return percentile(o.confirms, 99) }},
	{"deliver p50", logbench.Seconds, func(o outcome) float64 { return percentile(o.deliveries, 50) }},
	{"deliver p99", logbench.Seconds, func(o outcome) float64 { return percentile(o.deliveries, 99) }},
	{"cpu", logbench.Seconds, func(o outcome) float64 { return o.processor }},
	{"syncs", "", func(o outcome) float64 { return o.syncs }},
}

// behindBy is how much worse than the peer's a figure must be to count. Less is noise.
const behindBy = 1.2

func (c everydayColumn) figure(o outcome) logbench.Measurement {
	return logbench.Measurement{Value: c.value(o), Unit: c.unit}
}

// compare returns a cell, which is bold where Polylog is behind. More syncs are not worse.
func (c everydayColumn) compare(ours, theirs outcome) string {
	a, b := c.figure(ours), c.figure(theirs)
	if c.unit == logbench.Seconds && a.Value > behindBy*b.Value || c.unit == logbench.MessagesPerSecond && behindBy*a.Value < b.Value {
		return fmt.Sprintf("**%v vs %v**", a, b)
	}
	return fmt.Sprintf("%v vs %v", a, b)
}
