package faults

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// chaosVar, in the environment, is for how long faults happen in the chaos test. scriptVar is a
// script of faults to use instead of one that is drawn; see chaos_faults_test.go.
const (
	chaosVar  = "POLYLOG_CHAOS"
	scriptVar = "POLYLOG_CHAOS_SCRIPT"
)

// TestNothingIsLostInChaos lets three nodes be killed, stopped, paused, cut off and deprived of
// their disks at random while AMQP and Kafka clients work with all of them, and then holds what
// every client was told against what all nodes have in the end.
func TestNothingIsLostInChaos(t *testing.T) {
	if os.Getenv(chaosVar) == "" && os.Getenv(scriptVar) == "" { // either variable asks for this test
		seed.Soak(t)
	}
	t.Parallel()
	r := seed.Rand(t)
	s := chaosScript(t, r)
	if s.has("slow", "hang", "freeze", "thin") { // no drawn script has these faults
		sim.Only(t, seed.Of(t))
	}
	chaosRun(t, r, s)
}

// chaosScript returns the faults that the environment asks for.
func chaosScript(t *testing.T, r *rand.Rand) script {
	length := 40 * time.Second
	if text := os.Getenv(chaosVar); text != "" {
		var err error
		length, err = time.ParseDuration(text)
		must(t, err)
	}
	s := drawScript(r, length)
	if text := os.Getenv(scriptVar); text != "" {
		var err error
		s, err = parseScript(text)
		must(t, err)
	}
	return s
}

// The topics of the chaos test.
const (
	chaosEvents     = "events" // made by Kafka, read by a group
	chaosGroup      = "readers"
	chaosPartitions = 6
)

// chaosQueues are declared by AMQP.
var (
	chaosQueues = map[string]amqp.Table{
		"orders":  {"x-ack-policy": "delete"},
		"retries": {"x-ack-policy": "delete", "x-requeue": "tail"},
		"jobs":    {"x-ack-policy": "delete", "x-queue-type": "quorum", "x-delivery-limit": int32(-1)},
	}
	chaosQueueNames = slices.Sorted(maps.Keys(chaosQueues))
)

// chaosWorld is a cluster and the clients that work with it.
type chaosWorld struct {
	workload
	c      *harness.Cluster
	faulty faulty
	// faulty.mu guards these while faults are played.
	flips       *rand.Rand
	flipped     bool
	damagedRaft *harness.Broker // see mayDamageRaftLog
	decayed     map[string]int  // flips, by kind of file
}

func chaosRun(t *testing.T, r *rand.Rand, s script) { startChaos(t, r, s, nil).run(s) }

func (w *chaosWorld) run(s script) {
	t := w.t
	defer w.stop()
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the same faults once more: %s='%s'", scriptVar, s)
		}
	})
	w.play(s)
	if !t.Failed() {
		w.conclude()
	}
	t.Logf("%+v", w.ledger.progress())
	w.ledger.report(t)
}

// startChaos starts a cluster and clients, with the disks that a script needs. With an S3 server,
// the topic and all queues are direct.
func startChaos(t *testing.T, r *rand.Rand, s script, server *harness.S3Server, env ...string) *chaosWorld {
	diskBytes := s.diskBytes()
	if diskBytes > 0 {
		seed.NeedsDisks(t, harness.SmallDisks())
	}
	w := &chaosWorld{decayed: map[string]int{}, faulty: faulty{has: map[int]string{}}}
	o := harness.ClusterOptions{Apart: true, DiskBytes: diskBytes, Env: env, Args: []string{
		"--set", "cluster.gone_after=3s", "--set", "group.initial_delay=0s", "--set", "group.session_timeout_min=1s", "--set", "shutdown.timeout=2s",
		// Small files, so that segments are sealed and cleaned and checkpoints written; and a short
		// memory of the order, so that who was away needs a copy.
		"--set", "storage.segment_bytes=4MiB", "--set", "storage.checkpoint_bytes=1MiB", "--set", "cluster.backlog_bytes=1MiB",
		"--set", "storage.scrub_rate=256MiB",
	}}
	plan := chaosPlan()
	if server == nil {
		w.c = harness.StartCluster(t, o)
	} else {
		w.c, plan = startOnS3(t, o, server), directPlan()
	}
	seed.Needs(t, "the right to make networks", w.c.Alone)
	w.prepare(t, w, plan)
	client.CreateTopic(t, w.c.Nodes[0], chaosEvents, chaosPartitions)
	for i, name := range chaosQueueNames {
		client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, w.c.Nodes[i%len(w.c.Nodes)])), name, chaosQueues[name])
	}
	if server != nil {
		w.turnDirect()
	}
	must(t, w.c.AwaitEqual(patience)) // so that every node has all of them
	fork := func() *rand.Rand { return rand.New(rand.NewPCG(r.Uint64(), r.Uint64())) }
	for _, name := range chaosQueueNames {
		a, b, c := fork(), fork(), fork()
		w.feeders.Go(func() { w.publisher(name, a) })
		w.takers.Go(func() { w.consumer(name, b) })
		w.takers.Go(func() { w.getter(name, c) })
		d, e := fork(), fork()
		w.feeders.Go(func() { w.sender10(name, d) })
		w.takers.Go(func() { w.receiver10(name, e) })
	}
	for i := range 2 {
		a, b := fork(), fork()
		w.feeders.Go(func() { w.producer(i, a) })
		w.rest.Go(func() { w.member(b) })
	}
	w.flips = fork()
	for _, b := range w.c.Nodes {
		w.rest.Go(func() { w.reader(b) })
		w.rest.Go(func() { w.watcher(b) })
	}
	return w
}

// conclude sees that all nodes serve, ends the clients, and compares what is there with what should
// be.
func (w *chaosWorld) conclude() {
	w.awaitScrubs()
	began := time.Now()
	if !w.heal() {
		return
	}
	w.t.Logf("all nodes serve %v after the last fault", time.Since(began).Round(time.Millisecond))
	w.endTake()
	w.takers.Wait()
	before := w.ledger.progress()
	w.await("something to be left in the queues", func() error {
		if n := w.ledger.progress().confirmed - before.confirmed; n < 300 {
			return fmt.Errorf("%d messages were confirmed", n)
		}
		return nil
	})
	w.endFeed()
	w.feeders.Wait()
	w.await("the group to read everything that was produced", func() error {
		if left := w.ledger.unread(); len(left) > 0 {
			return fmt.Errorf("%d records are left, %s among them", len(left), left[0])
		}
		return nil
	})
	w.done()
	w.rest.Wait()
	w.checkClaims()
	w.drain()
	w.ledger.allCame()
	w.checkEnd()
	if w.t.Failed() {
		return
	}
	for _, b := range w.c.Nodes {
		must(w.t, b.Kill()) // all that was acknowledged was covered by a reply, so that nothing comes back
	}
	for _, b := range w.c.Nodes {
		admin.CheckLog(w.t, b)
	}
	must(w.t, errors.Join(w.c.Start(), admin.AwaitSettled(w.c)))
	for _, b := range w.c.Nodes {
		ch := client.OpenChannel(w.t, client.DialAMQP(w.t, b))
		for _, name := range chaosQueueNames {
			client.ExpectEmpty(w.t, ch, name)
		}
	}
	w.checkEnd()
}

// await waits for something. The test goes on if it does not come, to tell all that is wrong.
func (w *chaosWorld) await(what string, condition func() error) {
	w.t.Helper()
	if err := harness.Await(patience, what, condition); err != nil {
		w.t.Error(err)
	}
}

// checkClaims has consumers hold messages on all nodes, and sees that no offset is in two claims,
// on each node.
func (w *chaosWorld) checkClaims() {
	for _, b := range w.c.Nodes {
		conn, err := client.ConnectAMQP(b.AMQP)
		must(w.t, err)
		defer conn.Close() // what it holds comes back
		for _, queue := range chaosQueueNames {
			ch, err := conn.Channel()
			must(w.t, err)
			must(w.t, ch.Qos(5, 0, false))
			ds, err := ch.Consume(queue, "", false, false, false, false, nil)
			must(w.t, err)
			v := &visit{node: b.Name, dialled: time.Now()}
			k := &holding{ledger: w.ledger, v: v, queue: queue, ch: ch}
			for idle := false; !idle && len(k.held) < 5; {
				select {
				case d, ok := <-ds:
					if !ok {
						w.t.Errorf("the consumer of queue %s at %s ended", queue, b.Name)
						return
					}
					k.take(d)
				case <-time.After(300 * time.Millisecond): // there may be no more
					idle = client.Ready(w.t, ch, queue) == 0
				}
			}
		}
	}
	if err := w.c.AwaitEqual(patience); err != nil {
		w.t.Error(err)
	}
	for _, b := range w.c.Nodes {
		covered := map[string]string{}
		cs := client.Claims(w.t, b)
		for _, c := range cs {
			for _, o := range c.Offsets() {
				at := fmt.Sprintf("%s/%d offset %d", c.Queue, c.Partition, o)
				if is := fmt.Sprintf("%s of %s, epoch %d", c.Kind, c.Node, c.Epoch); covered[at] != "" {
					w.ledger.broken(promiseOneClaim, "%s says that %s is covered by a %s and a %s", b.Name, at, covered[at], is)
				} else {
					covered[at] = is
				}
			}
		}
		w.t.Logf("%s has %d records in the index topic, over %d offsets", b.Name, len(cs), len(covered))
	}
}

// drain takes and settles everything that is left in the queues.
func (w *chaosWorld) drain() {
	w.await("the claims of the closed consumers to come back", func() error { // a sweep may be needed
		for _, c := range client.Claims(w.t, w.c.Nodes[0]) {
			if c.Kind == "claim" {
				return fmt.Errorf("%+v is left", c)
			}
		}
		return nil
	})
	deadline := time.Now().Add(2 * patience)
	for i, queue := range chaosQueueNames {
		b := w.c.Nodes[i%len(w.c.Nodes)]
		dialled := time.Now()
		conn := client.DialAMQP(w.t, b)
		w.drainQueue(&visit{conn: conn, node: b.Name, dialled: dialled}, queue, 300, deadline)
		must(w.t, conn.Close())
	}
}

// checkEnd compares what every node has with the others, and with what clients were told.
func (w *chaosWorld) checkEnd() {
	w.await("the index topic to be empty", func() error {
		if cs := client.Claims(w.t, w.c.Nodes[0]); len(cs) > 0 {
			return fmt.Errorf("it has %d records, of which the first is %+v", len(cs), cs[0])
		}
		return nil
	})
	if err := w.c.AwaitEqual(patience); err != nil {
		w.t.Error(err)
	}
	coordinators := 0
	for _, b := range w.c.Nodes {
		for _, queue := range chaosQueueNames {
			if first, next := client.Bounds(w.t, b, queue); first[0] != next[0] {
				w.t.Errorf("%s: queue %s is drained and its topic still has records from offset %d to %d", b.Name, queue, first[0], next[0])
			}
		}
		w.ledger.holds(b.Name, client.FetchAll(w.t, b, chaosEvents))
		c := client.Kafka(w.t, b)
		err := harness.Await(patience, "the bookmarks", func() error {
			if err := w.bookmarks(w.t.Context(), c, b.Name, true); err != nil {
				return err
			}
			is, err := isCoordinator(w.t.Context(), c)
			if is {
				coordinators++
			}
			return err
		})
		if err != nil {
			w.t.Errorf("%s: %v", b.Name, err)
		}
	}
	if coordinators != 1 {
		w.t.Errorf("%d nodes say that they coordinate the group", coordinators)
	}
}
