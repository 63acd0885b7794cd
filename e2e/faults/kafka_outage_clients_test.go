package faults

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/seed"
)

const (
	outagePartitions = 6
	// outagePatience outlasts a session of 45 s, and the start of a JVM on a busy machine.
	outagePatience = 3 * time.Minute
)

// The clients of e2e/clients/python/outages.py and e2e/clients/java/Outages.java. Each has a group
// of its name, and a pipeline also a topic.
var (
	outageConsumers = []string{
		"librdkafka-classic", "librdkafka-consumer", "librdkafka-visitor-0", "librdkafka-visitor-1", "librdkafka-visitor-2",
		"java-classic", "java-consumer", "java-visitor",
	}
	outagePipelines = []string{
		"librdkafka-pipeline-0", "librdkafka-pipeline-1", "librdkafka-pipeline-2", "java-pipeline-0", "java-pipeline-1", "java-pipeline-2",
	}
	outageReaders = slices.Concat(outageConsumers, outagePipelines)
)

// Nothing restarts a client, and each must catch up after each fault.
func TestRealKafkaClientsGoOnAfterOutages(t *testing.T) {
	seed.Soak(t)
	random := seed.Rand(t)
	c := harness.StartCluster(t, harness.ClusterOptions{Apart: true})
	seed.Needs(t, "the right to make networks", c.Alone)
	must(t, admin.AwaitSettled(c))
	prepareOutageTopics(t, c)
	brokers := c.Nodes[0].Kafka + "," + c.Nodes[1].Kafka + "," + c.Nodes[2].Kafka
	clients := &outageClients{t: t, done: map[string]map[int]int{}, total: -1}
	feeding := clients.start("bin/clients/python/bin/python", "e2e/clients/python/outages.py", brokers)
	clients.start("bash", "e2e/clients/java/run.sh", "e2e/clients/java/Outages.java", brokers)
	clients.awaitMore("the start")

	after := func(fault string) {
		must(t, admin.AwaitSettled(c))
		clients.awaitMore(fault)
	}
	cut := func(least, most int, nodes ...int) {
		var heals []func() error
		for _, node := range nodes {
			heal, err := c.Net.Isolate(node)
			must(t, err)
			heals = append(heals, heal)
		}
		length := time.Duration(least+random.IntN(most-least+1)) * time.Second
		time.Sleep(length)
		for _, heal := range heals {
			must(t, heal())
		}
		after(fmt.Sprintf("a cut of the nodes %v for %v", nodes, length))
	}
	roll := func() {
		for _, i := range random.Perm(3) {
			must(t, c.Nodes[i].Stop())
			time.Sleep(time.Duration(random.IntN(4)) * time.Second)
			must(t, c.Nodes[i].Start())
			must(t, admin.AwaitSettled(c))
		}
		after("a rolling restart")
	}
	freeze := func() {
		nodes := random.Perm(3)[:2]
		must(t, errors.Join(c.Nodes[nodes[0]].Pause(), c.Nodes[nodes[1]].Pause()))
		time.Sleep(6 * time.Second)
		must(t, errors.Join(c.Nodes[nodes[0]].Resume(), c.Nodes[nodes[1]].Resume()))
		after(fmt.Sprintf("a freeze of the nodes %v", nodes))
	}
	faults := []func(){
		roll, roll, freeze,
		func() { cut(2, 7, random.IntN(3)) },
		func() { cut(12, 16, random.IntN(3)) },      // the node expires
		func() { cut(3, 8, random.Perm(3)[:2]...) }, // no node has a majority
	}
	for _, i := range random.Perm(len(faults)) {
		faults[i]()
	}

	must(t, feeding.Close())
	total := 0
	clients.await("the feeder to end", func() error {
		if total = clients.total; total < 0 {
			return errors.New("it still waits for confirms")
		}
		return nil
	})
	clients.awaitAll("the end", total)
	for _, topic := range outagePipelines {
		expectEachOnce(t, c.Nodes[0], topic, total)
	}
	expectEachOnce(t, c.Nodes[0], "in", total) // last, or the pipelines would copy what it adds
}

// prepareOutageTopics commits the offset 0 for every group. So the clients can keep their default
// auto.offset.reset, and one that loses its position skips records.
func prepareOutageTopics(t *testing.T, c *harness.Cluster) {
	for _, topic := range append([]string{"in"}, outagePipelines...) {
		client.CreateTopic(t, c.Nodes[0], topic, outagePartitions)
	}
	must(t, c.AwaitEqual(patience))
	var start kadm.Offsets
	for p := range int32(outagePartitions) {
		start.AddOffset("in", p, 0, -1)
	}
	groups := kadm.NewClient(client.ClusterKafka(t, c.Nodes[0]))
	for _, name := range outageReaders {
		must(t, groups.CommitAllOffsets(t.Context(), name, start))
	}
}

// expectEachOnce reads a topic up to a last record that it adds to each partition.
func expectEachOnce(t *testing.T, b *harness.Broker, topic string, total int) {
	reader := client.Kafka(t, b, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer reader.Close()
	for p := range int32(outagePartitions) {
		client.Produce(t, reader, client.Record(topic, p, "last"))
	}
	ctx, cancel := context.WithTimeout(t.Context(), outagePatience)
	defer cancel()
	times := map[string]int{}
	for times["last"] < outagePartitions {
		fetches := reader.PollFetches(ctx)
		must(t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { times[string(r.Value)]++ })
	}
	for n := range total {
		if got := times[strconv.Itoa(n)]; got != 1 {
			t.Errorf("%s has record %d of %d %d times", topic, n, total, got)
			return
		}
	}
	t.Logf("%s has each of %d records once", topic, total)
}

// outageClients follows what the clients' programs print.
type outageClients struct {
	t      *testing.T
	mu     sync.Mutex
	done   map[string]map[int]int // how often each client has assigned with each number
	total  int                    // of the numbers, once the feeder has ended
	failed error
}

// start runs a program until the test ends, and returns its input.
func (o *outageClients) start(program string, args ...string) io.Closer {
	root, err := harness.Root()
	must(o.t, err)
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.SysProcAttr = root, harness.OwnGroup()
	in, err := cmd.StdinPipe()
	must(o.t, err)
	out, err := cmd.StdoutPipe()
	must(o.t, err)
	cmd.Stderr = cmd.Stdout
	must(o.t, cmd.Start())
	var reading sync.WaitGroup
	reading.Go(func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			o.hear(lines.Text())
		}
		o.hear("FAIL " + args[len(args)-2] + " has ended")
	})
	o.t.Cleanup(func() {
		cmd.Process.Signal(syscall.SIGKILL) // it may have ended
		reading.Wait()
		cmd.Wait() // the error is the signal
	})
	return in
}

func (o *outageClients) hear(line string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	name, rest, _ := strings.Cut(line, " ")
	switch n, err := strconv.Atoi(rest); {
	case name == "FAIL":
		o.failed = errors.Join(o.failed, errors.New(rest))
	case err != nil:
		o.t.Log(line)
	case name == "end":
		o.total = n
	case o.done[name] == nil:
		o.done[name] = map[int]int{n: 1}
	default:
		o.done[name][n]++
	}
}

// await calls the condition with the lock held. It ends the test if a client gives up.
func (o *outageClients) await(what string, condition func() error) {
	o.t.Helper()
	var failed error
	err := harness.Await(outagePatience, what, func() error {
		o.mu.Lock()
		defer o.mu.Unlock()
		if failed = o.failed; failed != nil {
			return nil
		}
		return condition()
	})
	must(o.t, errors.Join(failed, err))
}

// awaitMore waits until all clients have assigned with some numbers that are not confirmed yet.
func (o *outageClients) awaitMore(after string) {
	o.t.Helper()
	o.mu.Lock()
	fed := len(o.done["feeder"])
	o.mu.Unlock()
	o.awaitAll(after, fed+50)
}

// awaitAll waits until all clients have assigned with all numbers below end.
func (o *outageClients) awaitAll(after string, end int) {
	o.t.Helper()
	began := time.Now()
	o.await("the clients to catch up after "+after, func() (behind error) {
		for _, name := range outageReaders {
			for n := range end {
				if o.done[name][n] == 0 {
					behind = errors.Join(behind, fmt.Errorf("%s has %d records, but not number %d", name, len(o.done[name]), n))
					break
				}
			}
		}
		return behind
	})
	o.t.Logf("all clients have caught up %v after %s", time.Since(began).Round(100*time.Millisecond), after)
}
