package faults

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

const (
	routinePartitions = 6
	// routinePace is each publisher's pause. It is long enough that Fetch requests usually wait, so
	// that other requests queue up behind them.
	routinePace   = 300 * time.Millisecond
	routinePython = "bin/clients/python/bin/python"
)

// Each worker has a queue of its name, and each consumer a group. The programs are in e2e/clients.
var (
	routineWorkers         = []string{"pika", "failing", "celery", "spring"}
	routineJavaConsumers   = []string{"java", "java-slow"}
	routinePythonConsumers = []string{
		"aiokafka", "aiokafka-slow",
		"librdkafka-1", "librdkafka-2", "librdkafka-3", "librdkafka-4", "librdkafka-refreshing",
		"librdkafka-slow", "librdkafka-slow-refreshing-1", "librdkafka-slow-refreshing-2",
		"librdkafka-slow-refreshing-3", "librdkafka-slow-refreshing-4",
	}
	routineConsumers = slices.Concat(routineJavaConsumers, routinePythonConsumers)
)

// routineClients publishes numbered jobs through each node to the exchange "jobs", which feeds the
// workers' queues and a paired topic. The workers publish to the queue "results" without confirms,
// and then acknowledge the job.
type routineClients struct {
	// outageClients holds the jobs that each consumer has read, and each worker's results. Its lock
	// also guards confirmed and next.
	outageClients
	confirmed []int
	next      map[routinePosition]int64 // the offset after the highest one read

	cluster *harness.Cluster
	workers map[string]harness.Background
	sent    atomic.Int64
	blocked sync.Map // of the nodes whose publisher was told that it is blocked
	running sync.WaitGroup
}

type routinePosition struct {
	consumer  string
	partition int
}

func startRoutineClients(t *testing.T, c *harness.Cluster) *routineClients {
	r := &routineClients{
		outageClients: outageClients{t: t, done: map[string]map[int]int{}},
		cluster:       c, next: map[routinePosition]int64{}, workers: map[string]harness.Background{},
	}
	t.Cleanup(r.running.Wait)
	r.declare()
	brokers := c.Nodes[0].Kafka + "," + c.Nodes[1].Kafka + "," + c.Nodes[2].Kafka
	r.run(append([]string{routinePython, "e2e/clients/python/routine.py", "consumers", brokers}, routinePythonConsumers...))
	r.run(append([]string{"bash", "e2e/clients/java/run.sh", "e2e/clients/java/Routine.java", brokers}, routineJavaConsumers...))
	r.startWorkers()
	for _, b := range c.Nodes {
		r.keepConnected(b, func(conn *amqp.Connection, ch *amqp.Channel) { r.publish(b, conn, ch) })
		r.keepConnected(b, r.collectResults)
	}
	return r
}

// declare also commits the offset 0 for every group, so that the consumers can keep their default
// auto.offset.reset.
func (r *routineClients) declare() {
	t, b := r.t, r.cluster.Nodes[0]
	conn := client.DialToDrop(t, b)
	defer conn.Drop()
	ch := client.OpenChannel(t, conn.Connection)
	must(t, ch.ExchangeDeclare("jobs", "fanout", true, false, false, false, nil))
	client.Declare(t, ch, "results", nil)
	for _, queue := range routineWorkers {
		client.Declare(t, ch, queue, nil)
		must(t, ch.QueueBind(queue, "", "jobs", false, nil))
	}
	r.command(fmt.Sprint("exchange pair jobs -topic-per exchange -partitions ", routinePartitions))
	must(t, r.cluster.AwaitEqual(outagePatience))
	var start kadm.Offsets
	for p := range int32(routinePartitions) {
		start.AddOffset("jobs", p, 0, -1)
	}
	groups := kadm.NewClient(client.ClusterKafka(t, b))
	for _, name := range routineConsumers {
		must(t, harness.Await(outagePatience, "a commit", func() error { return groups.CommitAllOffsets(t.Context(), name, start) }))
	}
}

// command repeats a command until it succeeds.
func (r *routineClients) command(line string) {
	must(r.t, harness.Await(outagePatience, "a command", func() error { return admin.CheckLogin(r.t, r.cluster.Nodes[0], line, 0) }))
}

// keepConnected calls use with one new connection after another, until the test ends.
func (r *routineClients) keepConnected(b *harness.Broker, use func(*amqp.Connection, *amqp.Channel)) {
	r.running.Go(func() {
		for ctx := r.t.Context(); ctx.Err() == nil; time.Sleep(routinePace) {
			conn, err := client.ConnectAMQP(b.AMQP)
			if err != nil {
				continue
			}
			hangUp := func() { conn.CloseDeadline(time.Now().Add(time.Second)) } // it may be broken
			stop := context.AfterFunc(ctx, hangUp)
			if ch, err := conn.Channel(); err == nil {
				use(conn, ch)
			}
			stop()
			hangUp()
		}
	})
}

// publish sends jobs in the format of Celery's tasks. The other clients only repeat the body.
func (r *routineClients) publish(b *harness.Broker, conn *amqp.Connection, ch *amqp.Channel) {
	notices := conn.NotifyBlocked(make(chan amqp.Blocking, 1))
	go func() {
		for notice := range notices {
			r.blocked.Store(b, notice.Active)
		}
	}()
	defer r.blocked.Delete(b)
	if ch.Confirm(false) != nil {
		return
	}
	for ; ; time.Sleep(routinePace) {
		n := int(r.sent.Add(1))
		id := strconv.Itoa(n)
		answer, err := ch.PublishWithDeferredConfirm("jobs", id, false, false, amqp.Publishing{
			DeliveryMode: amqp.Persistent, ContentType: "application/json", ContentEncoding: "utf-8",
			Headers: amqp.Table{"task": "job", "id": id}, Body: []byte("[[" + id + "],{},{}]"),
		})
		if err != nil {
			return
		}
		if ok, _ := answer.WaitContext(r.t.Context()); !ok {
			return
		}
		r.mu.Lock()
		r.confirmed = append(r.confirmed, n)
		r.mu.Unlock()
	}
}

func (r *routineClients) collectResults(_ *amqp.Connection, ch *amqp.Channel) {
	results, err := ch.Consume("results", "", false, false, false, false, nil)
	if err != nil {
		return
	}
	for d := range results {
		worker, job, _ := strings.Cut(string(d.Body), " ")
		r.noteDone(worker, job)
		_ = d.Ack(false) // a broken connection ends the loop
	}
}

func (r *routineClients) noteDone(name, job string) { r.hear(name + " " + strings.Trim(job, "[]{},")) }

// run starts a program, which is killed when the test ends.
func (r *routineClients) run(args []string) harness.Background {
	root, err := harness.Root()
	must(r.t, err)
	output, input, err := os.Pipe()
	must(r.t, err)
	defer input.Close() // the program has its own
	r.running.Go(func() {
		defer output.Close()
		for lines := bufio.NewScanner(output); lines.Scan(); {
			r.follow(lines.Text())
		}
	})
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = root
	program, err := harness.StartProgram(cmd, input)
	must(r.t, err)
	r.t.Cleanup(func() { must(r.t, program.End(syscall.SIGKILL)) })
	return program
}

// follow handles a line of a program's output. The topic has no gaps, so a consumer that jumps
// ahead has skipped records.
func (r *routineClients) follow(line string) {
	var at routinePosition
	var offset int64
	var job string
	if _, err := fmt.Sscanf(line, "read %s %d %d %s", &at.consumer, &at.partition, &offset, &job); err != nil {
		r.hear(line)
		return
	}
	r.noteDone(at.consumer, job)
	r.mu.Lock()
	defer r.mu.Unlock()
	if offset > r.next[at] {
		r.failed = errors.Join(r.failed, fmt.Errorf("%s skipped the offsets %d to %d of partition %d", at.consumer, r.next[at], offset-1, at.partition))
	}
	r.next[at] = max(r.next[at], offset+1)
}

// startWorkers starts the workers that are not running.
func (r *routineClients) startWorkers() {
	nodes := r.cluster.Nodes
	brokers := nodes[0].AMQP + "," + nodes[1].AMQP + "," + nodes[2].AMQP
	for name, args := range map[string][]string{
		"pika":    {routinePython, "e2e/clients/python/routine.py", "pika", brokers},
		"failing": {routinePython, "e2e/clients/python/routine.py", "failing", brokers},
		"celery":  {routinePython, "e2e/clients/python/routine_celery.py", brokers},
		"spring":  {"bash", "e2e/clients/spring/run.sh", "e2e/clients/spring/Routine.java", brokers},
	} {
		if worker, known := r.workers[name]; !known || worker.Ended() {
			r.workers[name] = r.run(args)
		}
	}
}

// stopWorkers kills the workers that do not shut down in time, as a service manager does.
func (r *routineClients) stopWorkers() {
	for _, worker := range r.workers {
		_ = worker.Signal(syscall.SIGTERM) // it may have exited
	}
	grace, cancel := context.WithTimeout(r.t.Context(), 2*time.Second)
	defer cancel()
	for _, worker := range r.workers {
		select {
		case <-worker.Done():
		case <-grace.Done():
			must(r.t, worker.End(syscall.SIGKILL))
		}
	}
}

func (r *routineClients) awaitBlocked() {
	r.await("the publishers to be blocked", func() error {
		for _, b := range r.cluster.Nodes {
			if is, _ := r.blocked.Load(b); is != true {
				return fmt.Errorf("the one on %s is not", b.Name)
			}
		}
		return nil
	})
}

// awaitConfirms waits for further confirms, and returns all jobs that are confirmed by then.
func (r *routineClients) awaitConfirms(further int) (jobs []int) {
	r.mu.Lock()
	want := len(r.confirmed) + further
	r.mu.Unlock()
	r.await("confirms", func() error {
		if jobs = r.confirmed; len(jobs) < want {
			return fmt.Errorf("%d are missing", want-len(jobs))
		}
		return nil
	})
	return jobs
}

// awaitCaughtUp waits until all workers and consumers have handled all jobs so far, and some new
// ones. It restarts a worker that exits, but never a consumer.
func (r *routineClients) awaitCaughtUp(after string) {
	began, jobs := time.Now(), r.awaitConfirms(10)
	r.await("the clients to catch up after "+after, func() (behind error) {
		r.startWorkers()
		for _, name := range slices.Concat(routineWorkers, routineConsumers) {
			missing := slices.DeleteFunc(slices.Clone(jobs), func(n int) bool { return r.done[name][n] > 0 })
			if len(missing) > 0 {
				behind = errors.Join(behind, fmt.Errorf("%s lacks %d of %d confirmed jobs, such as %d, and has finished %d",
					name, len(missing), len(jobs), missing[0], len(r.done[name])))
			}
		}
		return behind
	})
	r.t.Logf("all clients have finished %d jobs %v after %s", len(jobs), time.Since(began).Round(100*time.Millisecond), after)
}
