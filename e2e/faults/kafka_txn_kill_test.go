package faults

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	paho3 "github.com/eclipse/paho.mqtt.golang"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// txnTopics get two records of each transaction. The first is a Kafka topic, the second a queue.
var txnTopics = []string{"log", "jobs"}

// anyNode lets a client of one node reach the others, among which is its coordinator.
var anyNode = kgo.Dialer((&net.Dialer{Timeout: patience}).DialContext)

// txnWorker runs transactions under one transactional id, and remembers how they have ended.
type txnWorker struct {
	*txnChecker
	b      *harness.Broker
	id     string
	rng    *rand.Rand
	client *kgo.Client
	serial int
	// committed has the transactions that were, or may have been, committed: true if that is known.
	committed map[string]bool
}

// replace makes a new producer take the id.
func (w *txnWorker) replace(ctx context.Context) (err error) {
	if w.client, err = client.NewKafka(w.b, anyNode, kgo.TransactionalID(w.id), kgo.ProducerLinger(0)); err == nil {
		_, _, err = w.client.ProducerID(ctx)
	}
	return err
}

// transact runs one transaction that commits, aborts, or goes on after it was fenced.
func (w *txnWorker) transact(name string, abort, fence bool) (err error) {
	ctx, cancel := context.WithTimeout(w.t.Context(), patience)
	defer cancel()
	if w.client == nil {
		err = w.replace(ctx)
	}
	c := w.client
	defer func() {
		if err != nil && w.client != nil {
			w.client.Close()
			w.client = nil
		}
	}()
	write := func(n int) error {
		value := fmt.Appendf(nil, "%s/%d", name, n)
		return c.ProduceSync(ctx, &kgo.Record{Topic: txnTopics[0], Value: value}, &kgo.Record{Topic: txnTopics[1], Value: value}).FirstErr()
	}
	if err != nil {
		return err
	}
	if err = errors.Join(c.BeginTransaction(), write(0)); err != nil {
		return err
	}
	if fence {
		defer c.Close()
		if err = w.replace(ctx); err == nil && (write(1) == nil || c.EndTransaction(ctx, kgo.TryCommit) == nil) {
			w.errorf("the fenced producer of %s has written or committed", name)
		}
		return err
	}
	if err = write(1); err != nil {
		return err
	}
	if err = c.EndTransaction(ctx, kgo.TransactionEndTry(!abort)); !abort {
		w.committed[name] = err == nil
	}
	return err
}

func (w *txnWorker) run(stop *atomic.Bool, ended *atomic.Int64) {
	for !stop.Load() {
		w.serial++
		if n := w.rng.IntN(10); w.transact(fmt.Sprintf("%s/%06d", w.id, w.serial), n < 3, n == 0 || w.serial == 2) == nil {
			ended.Add(1)
		}
	}
	if w.client != nil {
		w.client.Close()
	}
	if err := w.replace(w.t.Context()); err != nil { // aborts what a failure has left open
		w.t.Errorf("the last producer of %s: %v", w.id, err)
	}
	w.client.Close()
}

// check compares what a reader has got with the worker's transactions.
func (w *txnWorker) check(values []string) {
	var got, want []string
	for _, v := range values {
		if v[:len(w.id)] == w.id {
			got = append(got, v)
		}
	}
	for name, known := range w.committed {
		if known || slices.Contains(got, name+"/0") {
			want = append(want, name+"/0", name+"/1")
			w.committed[name] = true // the next reader must agree
		} else {
			delete(w.committed, name)
		}
	}
	if slices.Sort(want); !slices.Equal(got, want) {
		w.errorf("got  %v\nwant %v", got, want)
	}
}

const txnLast = "the end"

// txnChecker kills nodes while producers commit, abort and fence each other, and a copier processes
// their records exactly once. Kafka consumers read all the while, the other protocols afterwards.
type txnChecker struct {
	t         *testing.T
	nodes     []*harness.Broker
	crash     func(node *harness.Broker) error
	kafkaOnly bool
	errorf    func(format string, args ...any) // reports a broken guarantee
}

func checkerOf(t *testing.T, nodes []*harness.Broker) *txnChecker {
	return &txnChecker{t: t, nodes: nodes, errorf: t.Errorf, crash: func(b *harness.Broker) error { return errors.Join(b.Kill(), b.Start()) }}
}

// follow reads a topic's committed records. The function that it returns waits for txnLast.
func (k *txnChecker) follow(topic string) func() []string {
	c := client.Kafka(k.t, k.nodes[len(k.nodes)-1], kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	done := make(chan []string, 1)
	go func() {
		var values []string
		for k.t.Context().Err() == nil && !hasEnded(values) {
			c.PollFetches(k.t.Context()).EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
		}
		done <- values
	}()
	return func() []string { return client.Arrival(k.t, done) }
}

func hasEnded(values []string) bool { return len(values) > 0 && values[len(values)-1] == txnLast }

// subscribe resumes the checker's MQTT session, which gets the first topic.
func (k *txnChecker) subscribe(payloads chan<- string) paho3.Client {
	c := paho3.NewClient(paho3.NewClientOptions().AddBroker("tcp://" + k.nodes[0].MQTT).SetClientID("checker").SetCleanSession(false).
		SetAutoReconnect(false).SetDefaultPublishHandler(func(_ paho3.Client, m paho3.Message) { payloads <- string(m.Payload()) }))
	wait := func(token paho3.Token) {
		client.Arrival(k.t, token.Done())
		must(k.t, token.Error())
	}
	wait(c.Connect())
	wait(c.Subscribe(txnTopics[0], 1, nil))
	return c
}

// readOtherProtocols returns what an AMQP consumer and the MQTT session get.
func (k *txnChecker) readOtherProtocols() (delivered, published []string) {
	deliveries, err := client.OpenChannel(k.t, client.DialAMQP(k.t, k.nodes[0])).Consume(txnTopics[1], "", true, false, false, false, nil)
	must(k.t, err)
	for !hasEnded(delivered) {
		delivered = append(delivered, string(client.Next(k.t, deliveries).Body))
	}
	payloads := make(chan string, len(delivered))
	defer k.subscribe(payloads).Disconnect(0)
	for !hasEnded(published) {
		published = append(published, client.Arrival(k.t, payloads))
	}
	return delivered, published
}

func (k *txnChecker) run(kills int) {
	t, rng, b := k.t, seed.Rand(k.t), k.nodes[0]
	client.CreateTopic(t, b, txnTopics[0], 1)
	client.CreateTopic(t, b, txnCopy, 1)
	if k.kafkaOnly {
		client.CreateTopic(t, b, txnTopics[1], 1)
	} else {
		client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, b)), txnTopics[1], nil)
		k.subscribe(nil).Disconnect(uint(patience.Milliseconds()))
	}
	var stop atomic.Bool
	var ended atomic.Int64
	var working sync.WaitGroup
	defer func() { stop.Store(true); working.Wait() }()
	var workers []*txnWorker
	for i := range 3 {
		w := &txnWorker{txnChecker: k, b: k.nodes[i%len(k.nodes)], id: fmt.Sprint("w", i), rng: rand.New(rand.NewPCG(rng.Uint64(), 0)), committed: map[string]bool{}}
		workers = append(workers, w)
		working.Go(func() { w.run(&stop, &ended) })
	}
	defer startCopier(t, b, rand.New(rand.NewPCG(rng.Uint64(), 0)))()
	log, jobs, copies := k.follow(txnTopics[0]), k.follow(txnTopics[1]), k.follow(txnCopy)
	for round := 0; ; round++ {
		goal := ended.Load() + 20 + rng.Int64N(20)
		must(t, harness.Await(5*patience, "transactions end", func() error { // Kafka is slow to start
			if ended.Load() < goal {
				return errors.New("too few")
			}
			return nil
		}))
		if round == kills {
			break
		}
		must(t, k.crash(k.nodes[rng.IntN(len(k.nodes))]))
	}
	stop.Store(true)
	working.Wait()
	client.Produce(t, client.Kafka(t, b), &kgo.Record{Topic: txnTopics[0], Value: []byte(txnLast)}, &kgo.Record{Topic: txnTopics[1], Value: []byte(txnLast)})
	readers := [][]string{log(), jobs()}
	if copied := copies(); !slices.Equal(copied, readers[0]) {
		k.errorf("the copy is %v\nof %v", copied, readers[0])
	}
	if !k.kafkaOnly {
		delivered, published := k.readOtherProtocols()
		readers = append(readers, delivered, published)
	}
	for _, w := range workers {
		for _, values := range readers {
			w.check(values)
		}
	}
	t.Logf("%d transactions ended, %d records were committed", ended.Load(), len(readers[0])-1)
}

// groupsAtOnce spares the copier the wait for other members.
var groupsAtOnce = []string{"--set", "group.initial_delay=0s"}

func TestKafkaTransactionsAreWholeAcrossKills(t *testing.T) {
	t.Parallel()
	kills := 3
	if seed.Soaking() {
		kills = 50
	}
	checkerOf(t, harness.Start(t, harness.Options{Args: groupsAtOnce}).All()).run(kills)
}

func TestKafkaTransactionsAreWholeAcrossKillsOfThreeNodes(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	checkerOf(t, harness.StartCluster(t, harness.ClusterOptions{Args: groupsAtOnce}).Nodes).run(4)
}

// The checker asks for nothing that Apache Kafka does not keep.
func TestTheTransactionCheckerPassesOnApacheKafka(t *testing.T) {
	seed.Soak(t)
	kafka, err := harness.LaunchKafka("transaction.state.log.num.partitions=2")
	must(t, err)
	t.Cleanup(func() { must(t, kafka.Close()) })
	k := checkerOf(t, []*harness.Broker{{Kafka: kafka.Address}})
	k.kafkaOnly, k.crash = true, func(*harness.Broker) error { return kafka.Crash() }
	k.run(2)
}

func TestTheTransactionCheckerFailsWithoutFencing(t *testing.T) {
	seed.Soak(t)
	root, err := harness.Root()
	must(t, err)
	source, dir := filepath.Join(root, "viewlayer/transaction/state.go"), t.TempDir()
	text, err := os.ReadFile(source)
	must(t, err)
	changed, overlay, binary := filepath.Join(dir, "state.go"), filepath.Join(dir, "overlay.json"), filepath.Join(dir, "polylog")
	must(t, os.WriteFile(changed, bytes.Replace(text, []byte("case s != e.Session:"), []byte("case false:"), 1), 0o600))
	must(t, os.WriteFile(overlay, fmt.Appendf(nil, `{"Replace": {%q: %q}}`, source, changed), 0o600))
	if said, err := exec.Command("go", "build", "-C", root, "-buildvcs=false", "-overlay", overlay, "-o", binary).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	var broken atomic.Int64
	k := checkerOf(t, harness.Start(t, harness.Options{Binary: binary, Args: groupsAtOnce}).All())
	k.errorf = func(string, ...any) { broken.Add(1) }
	if k.run(0); broken.Load() == 0 {
		t.Error("the checker has found nothing")
	}
}
