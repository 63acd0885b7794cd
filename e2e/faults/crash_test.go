package faults

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// TestNothingIsLostWhenTheProcessIsKilled kills a broker three times, and thirty times when tests
// soak, while AMQP and Kafka clients work with it. Each time the broker starts again on the same
// data. In the end everything is drained: what was confirmed and not acknowledged is there, what
// was surely acknowledged is not, and no offset means two things.
func TestNothingIsLostWhenTheProcessIsKilled(t *testing.T) {
	t.Parallel()
	kills := 3
	if seed.Soaking() {
		kills = 30
	}
	crashRun(t, harness.Start(t, crashOptions()), kills)
}

// TestKilledBrokerHasNoRaces does the same a few times with a broker that has the race detector in
// it.
func TestKilledBrokerHasNoRaces(t *testing.T) {
	seed.Soak(t)
	t.Parallel()
	binary, err := harness.RacedBinary()
	must(t, err)
	b := harness.Start(t, crashOptions())
	must(t, b.RestartWith(binary))
	crashRun(t, b, 4)
}

func crashOptions() harness.Options {
	return harness.Options{Args: []string{
		"--set", "group.initial_delay=0s", "--set", "group.session_timeout_min=1s",
		// Small files, so that segments are sealed and cleaned and checkpoints written under the clients'
		// load.
		"--set", "storage.segment_bytes=4MiB", "--set", "storage.checkpoint_bytes=1MiB",
	}}
}

// The topics of the crash test.
const (
	crashEvents = "events" // made by Kafka, of several partitions; read by a group, and consumed by AMQP as well
	crashGroup  = "readers"
)

// crashQueues are declared by AMQP.
var crashQueues = map[string]amqp.Table{
	"orders":  {"x-ack-policy": "delete"},
	"retries": {"x-ack-policy": "delete", "x-requeue": "tail"},
	"jobs":    {"x-ack-policy": "delete", "x-queue-type": "quorum", "x-delivery-limit": int32(-1)},
}

// crashWorld is a broker and the clients that work with it.
type crashWorld struct {
	workload
	b *harness.Broker
}

func crashRun(t *testing.T, b *harness.Broker, kills int) {
	r := seed.Rand(t)
	w := &crashWorld{b: b}
	w.prepare(t, w, crashPlan)
	w.ledger.single = true
	defer w.stop()
	client.CreateTopic(t, b, crashEvents, int32(crashPlan.partitions))
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	for name, args := range crashQueues {
		client.Declare(t, ch, name, args)
	}
	w.begin(r)
	for range kills - 1 {
		w.killAtWork(r)
		if t.Failed() {
			break
		}
	}
	w.awaitWork()
	w.end(r)
	t.Logf("%+v", w.ledger.progress())
	if !t.Failed() {
		w.drain()
		w.settleAccounts()
	}
	w.ledger.report(t)
	if t.Failed() {
		return
	}
	// All acknowledgements were covered by a reply, so that another crash brings nothing back.
	must(t, b.Kill())
	must(t, b.Start())
	ch = client.OpenChannel(t, client.DialAMQP(t, b))
	for _, name := range crashTaken {
		client.ExpectEmpty(t, ch, name)
	}
	client.AwaitNoClaims(t, b)
	must(t, b.Stop())
	admin.CheckLog(t, b)
}

// crashTaken is what AMQP consumes from.
var crashTaken = append(slices.Sorted(maps.Keys(crashQueues)), crashEvents)

// begin starts the clients.
func (w *crashWorld) begin(r *rand.Rand) {
	fork := func() *rand.Rand { return rand.New(rand.NewPCG(r.Uint64(), r.Uint64())) }
	for _, name := range crashTaken {
		if name != crashEvents {
			a, b, c := fork(), fork(), fork()
			w.feeders.Go(func() { w.publisher(name, a) })
			w.feeders.Go(func() { w.sender10(name, b) })
			w.takers.Go(func() { w.receiver10(name, c) })
		}
		a, b := fork(), fork()
		w.takers.Go(func() { w.consumer(name, a) })
		w.takers.Go(func() { w.getter(name, b) })
	}
	for i := range 2 {
		a, b := fork(), fork()
		w.feeders.Go(func() { w.producer(i, a) })
		w.rest.Go(func() { w.member(b) })
	}
	w.rest.Go(w.reader)
}

// end stops the clients: those who take first, so that something is left to be found after one more
// crash.
func (w *crashWorld) end(r *rand.Rand) {
	w.endTake()
	w.takers.Wait()
	before := w.ledger.progress()
	w.await("a backlog", func() error {
		if n := w.ledger.progress().confirmed - before.confirmed; n < crashBacklog {
			return fmt.Errorf("it is %d messages", n)
		}
		return nil
	})
	w.kill(r)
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
}

// crashBacklog is how many messages wait when everything is drained, at least.
const crashBacklog = 2000

// await waits for something that the clients do. The test goes on if it does not come, to tell all
// that is wrong.
func (w *crashWorld) await(what string, condition func() error) {
	w.t.Helper()
	err := harness.Await(patience, what, func() error {
		if w.b.Ended() {
			return nil // the next one to look at the broker tells
		}
		return condition()
	})
	if err != nil {
		w.t.Error(err)
	}
}

// awaitWork waits until every kind of client has done something with the present process.
func (w *crashWorld) awaitWork() {
	w.t.Helper()
	before := w.ledger.progress()
	w.await("all clients to be at work", func() error {
		if now := w.ledger.progress(); !now.allAhead(before) {
			return fmt.Errorf("they came from %+v to %+v", before, now)
		}
		return nil
	})
}

// killAtWork kills the broker at a random moment of its work, and starts it again.
func (w *crashWorld) killAtWork(r *rand.Rand) {
	w.awaitWork()
	w.pause(w.read, time.Duration(r.IntN(300_000))*time.Microsecond)
	w.kill(r)
}

// kill kills the broker, sometimes once more while it starts, starts it again and looks at the
// bookmarks.
func (w *crashWorld) kill(r *rand.Rand) {
	if w.b.Ended() {
		w.t.Fatal("the broker has ended by itself")
	}
	must(w.t, w.b.Kill())
	w.ledger.nextLife() // before the start: who connects from now on connects to the next life
	if r.IntN(4) == 0 {
		must(w.t, w.b.StartAndKill(time.Duration(r.IntN(60))*time.Millisecond))
		w.ledger.nextLife()
	}
	must(w.t, w.b.Start())
	w.checkBookmarks()
}

// checkBookmarks sees that the group's bookmarks are not behind what was answered.
func (w *crashWorld) checkBookmarks() {
	least := w.ledger.bookmarks()
	c, err := client.NewKafka(w.b)
	must(w.t, err)
	defer c.Close()
	ctx, cancel := context.WithTimeout(w.t.Context(), patience)
	defer cancel()
	got, err := kadm.NewClient(c).FetchOffsets(ctx, crashGroup)
	if err != nil {
		w.t.Errorf("asking for the bookmarks: %v", err)
		return
	}
	for p, o := range least {
		if at, has := got.Lookup(crashEvents, p); !has || at.At < o {
			w.ledger.broken(promiseBookmark, "partition %d: the broker answered for %d and now says %d", p, o, at.At)
		}
	}
}

// drain takes and settles everything that is left in the queues.
func (w *crashWorld) drain() {
	v := w.newVisit(w.t.Context())
	v.conn = client.DialAMQP(w.t, w.b)
	defer v.conn.Close()
	deadline := time.Now().Add(2 * patience)
	for _, queue := range crashTaken {
		w.drainQueue(v, queue, 500, deadline)
	}
}

// settleAccounts compares what the log holds with what it should hold.
func (w *crashWorld) settleAccounts() {
	w.checkBookmarks()
	client.AwaitNoClaims(w.t, w.b)
	for queue := range crashQueues { // of which what is settled leaves the log
		if first, next := client.Bounds(w.t, w.b, queue); first[0] != next[0] {
			w.t.Errorf("queue %s is drained and its topic still has records from offset %d to %d", queue, first[0], next[0])
		}
	}
	w.ledger.holds("the broker", client.FetchAll(w.t, w.b, crashEvents))
}
