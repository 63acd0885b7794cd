package history

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/eclipse/paho.golang/paho"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// resumeLimit is the time after the end of all faults within which each node confirms writes by
// each protocol again.
const resumeLimit = 30 * time.Second

// wholeLimit is the time after that within which the cluster can bear the next failure, unless
// its disks are slow or its log is long (replayTime).
const wholeLimit = 15 * time.Second

// probes write one message each. A Kafka client asks its node for the partition's leader.
var probes = map[string]func(*visit) error{
	"AMQP": func(v *visit) error { return v.publishConfirmed(probeQueue, "") },
	"MQTT": func(v *visit) error {
		return v.withMQTT(nil, func(c *paho.Client, _ *paho.Connack) error {
			_, err := c.Publish(v.ctx, &paho.Publish{Topic: probeQueue, QoS: 1})
			return err
		})
	},
	"Kafka": func(v *visit) error {
		return v.withKafka(func(c *kgo.Client) error {
			// A record in flight outlasts its context, so ProduceSync could wait for ever.
			answer := make(chan error, 1)
			c.Produce(v.ctx, &kgo.Record{Topic: probeQueue}, func(r *kgo.Record, err error) {
				if err == nil {
					v.identify(r.ProducerID)
				}
				answer <- err
			})
			select {
			case err := <-answer:
				return err
			case <-v.ctx.Done():
				return v.ctx.Err()
			}
		})
	},
}

// heal is called when no fault is under way. It waits until writes have resumed and the cluster
// can bear the next failure.
func (w *world) heal() {
	began := time.Now()
	var probing sync.WaitGroup
	for _, b := range w.cluster.Nodes {
		for _, protocol := range names(probes) {
			v := w.operator(context.Background())
			probing.Go(func() {
				w.await("stuck", resumeLimit, b.Name+" confirms a write by "+protocol, func() error {
					err := within(2*time.Second, func(ctx context.Context) error {
						return probes[protocol](&visit{client: v.client, ctx: ctx, node: b})
					})
					if err != nil {
						w.liftLateQuota()
					}
					return err
				})
			})
		}
	}
	probing.Wait()
	w.judged(checkResumed)
	resumed := time.Now()
	replay := w.replayTime()
	w.prolongUnhealed(began, replay)
	w.await("stuck", wholeLimit+replay, "the cluster is whole", w.checkWhole)
	w.journal.Lock()
	w.journal.resume, w.journal.whole = max(w.journal.resume, resumed.Sub(began)), max(w.journal.whole, time.Since(resumed))
	w.journal.Unlock()
	w.note("", "healed")
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range w.doubtful {
		if p.until.IsZero() {
			p.until = time.Now()
		}
	}
	w.noteHealing()
	w.doubtful, w.upset = nil, false
}

// replayTime is how long a new replica may add to wholeLimit. It replays all Raft entries since the
// last snapshot of NATS, and syncs each of them in its Raft log and in the stream. On healthy
// disks, wholeLimit covers 7,500 entries.
func (w *world) replayTime() time.Duration {
	if !w.isCluster() {
		return 0
	}
	var entries uint64
	for _, b := range w.cluster.Nodes {
		s, _ := b.Status() // it has no entries after an error
		entries = max(entries, s.Order.Last)
	}
	// A healthy disk needs a mean of 0.7 ms. The rest is for the entries written during the replay.
	const healthySync = time.Millisecond
	syncs := 2 * time.Duration(entries)
	return syncs*w.script.duration("syncs") + max(syncs*healthySync-wholeLimit, 0)
}

func (w *world) checkWhole() error {
	for _, b := range w.cluster.Nodes {
		if err := b.Ready(); err != nil {
			return fmt.Errorf("%s: %w", b.Name, err)
		}
		if !w.isCluster() || w.outside != nil { // one copy of the replicated log bears no failure
			continue
		}
		if s, err := b.Status(); err != nil || s.Tolerates.Failures < 1 {
			return errors.Join(fmt.Errorf("%s bears no failure: %q", b.Name, s.Tolerates.Reasons), err)
		}
	}
	return nil
}

func (w *world) isCluster() bool { return w.nodes > 1 }

func (w *world) awaitEqual() {
	if w.isCluster() {
		w.must(w.cluster.AwaitEqual(patience))
	}
}

// conclude lets the clients finish, and checks all that is left to check.
func (w *world) conclude() {
	began := time.Now()
	w.keepVisits(began.Add(time.Hour))
	startLast := func(isLate bool) {
		for _, f := range w.flows {
			if f.isQueue && w.judgesWorkers(f) == isLate {
				w.start(w.newClient("read", f, "last", readers["amqp"]))
			}
		}
	}
	for _, f := range w.flows {
		if f.isQueue {
			w.undoCommands(f)
			if f.has("at-least-once") && f.has("reject") { // parked letters count towards the limit
				w.mend(f)
			}
		}
	}
	startLast(false)
	w.awaitGoingOn(began)
	startLast(true)
	if w.mayHaveForgotten() {
		w.judges(checkCounted, true) // the ends so far
		w.restartCounts()
		w.await("stuck", patience, "all clients get on after a rest", func() error { return w.checkClients(w.countedSince) })
	}
	moveBack := w.moveForGood()
	w.stopWriting()
	w.awaitEnd("the writers", &w.writers)
	w.sendKeptOn()
	for _, f := range w.flows {
		for _, r := range f.readers {
			w.awaitAll(r)
		}
		w.checkOrder(f)
	}
	moveBack()
	for _, a := range w.adoptions {
		w.checkAdoption(a)
	}
	for _, check := range w.lastChecks {
		check()
	}
	w.checkWakings()
	w.insist("nothing is left", w.checkDrained)
	w.insist("the queue that a copied CC names is empty", w.checkNoCC)
	for _, f := range w.flows {
		if f.isQueue {
			w.await("ends", patience, "the ends of "+f.name+" add up", func() error { return w.checkEnds(f) })
			w.judged(checkCounted)
			w.note("", "the ends of %s are%v", f.name, w.ends[f.name])
		}
	}
	w.await("ends", patience, "the ends of what was kept add up", w.checkKept)
	w.rewind()
	w.checkNoneLost()
	w.stopReading()
	w.awaitEnd("the readers", &w.readers)
	w.checkPacks()
	w.awaitEqual()
	defer w.elections.excuse(aftermath)() // the nodes are stopped one after the other
	for _, b := range w.cluster.Nodes {
		w.checkFiles(b)
	}
}

// awaitAll waits until a reader has handled all that it is owed.
func (w *world) awaitAll(r *reader) {
	w.await("lost", patience, r.name+" of "+r.flow.name+" has all its messages", func() error {
		w.completeCommits()
		if numbers := w.missing(r); len(numbers) > 0 {
			return fmt.Errorf("%d are missing, the first of which are %v", len(numbers), numbers[:min(len(numbers), 10)])
		}
		return nil
	})
}

func (w *world) awaitEnd(who string, clients *sync.WaitGroup) {
	defer w.watch(patience, who+" end").Stop()
	clients.Wait()
}

// checkClients returns an error until each writer has had a confirm since a time, and each reader
// is owed messages. So no history passes because its clients did nothing.
func (w *world) checkClients(since time.Time) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.clients {
		if c.reader == nil && c.user != restricted && c.served.Before(since) {
			return fmt.Errorf("%s has had no confirm", c.name)
		}
		isFed := slices.ContainsFunc(w.clients, func(writer *client) bool {
			return writer.reader == nil && writer.user != restricted && slices.Contains(writer.flow.targets(), c.flow)
		})
		if c.kindName == "convert" && c.phase != asWorker {
			return fmt.Errorf("%s is no worker yet", c.name)
		}
		if c.kind.startsLate && isFed && c.reader.since.IsZero() {
			return fmt.Errorf("%s has got nothing", c.name)
		}
	}
	return nil
}

// checkDrained returns an error while a queue has messages, or records that it need not keep.
func (w *world) checkDrained(ctx context.Context) error {
	for _, f := range w.flows {
		if !f.isQueue {
			continue
		}
		const drained = "0 ready, 0 unacknowledged"
		wanted := []string{drained}
		// The group of a move remains a reader, and nobody reads for it any more.
		if policy := f.declaration()["x-ack-policy"]; policy == nil || policy == "until-read" && !f.hasMoved.Load() {
			wanted = append(wanted, "log 0 records")
		}
		err := w.checkShows(f.name, wanted...)
		if err == nil && f.hasDeadLetters() {
			err = w.checkShows(f.deadQueue(), drained)
		}
		if err != nil {
			return err
		}
	}
	const claims = "__claims"
	return w.operator(ctx).withKafka(func(c *kgo.Client) error {
		admin := kadm.NewClient(c)
		starts, err := admin.ListStartOffsets(ctx, claims)
		ends, err2 := admin.ListEndOffsets(ctx, claims)
		if err = errors.Join(err, err2, starts.Error(), ends.Error()); err != nil {
			return err
		}
		if first, next := starts[claims][0].Offset, ends[claims][0].Offset; first != next {
			return fmt.Errorf("claims are left at the offsets %d to %d", first, next)
		}
		return nil
	})
}

func (w *world) checkShows(queue string, wanted ...string) error {
	out, err := w.command("topic", "show", queue)
	for _, words := range wanted {
		if !strings.Contains(strings.Join(strings.Fields(out), " "), " "+words) {
			return errors.Join(fmt.Errorf("%q is missing in: %s", words, out), err)
		}
	}
	return nil
}

func (w *world) checkFiles(b *harness.Broker) {
	w.judged(checkSound)
	w.must(b.Stop())
	_, err := w.run("check", b.Dir)
	w.must(err)
}
