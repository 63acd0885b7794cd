package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// txnTopics get two records of each transaction. The first is a Kafka topic, the second a queue.
var txnTopics = []string{"log", "jobs"}

// txnWorker runs transactions under one transactional id, and remembers how they have ended.
type txnWorker struct {
	t      *testing.T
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
	if w.client, err = newKafkaClient(w.b, kgo.TransactionalID(w.id), kgo.ProducerLinger(0)); err == nil {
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
			w.t.Errorf("the fenced producer of %s has written or committed", name)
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
		if n := w.rng.IntN(10); w.transact(fmt.Sprintf("%s/%06d", w.id, w.serial), n < 3, n == 0) == nil {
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
		w.t.Errorf("got  %v\nwant %v", got, want)
	}
}

const txnLast = "the end"

// checkTransactionsOverKills kills nodes while producers commit, abort and fence each other. A Kafka
// consumer reads all the while, and an AMQP consumer afterwards.
func checkTransactionsOverKills(t *testing.T, nodes []*harness.Broker, kills int) {
	rng, b := seed.Rand(t), nodes[0]
	createTopic(t, b, txnTopics[0], 1)
	declare(t, openChannel(t, dialAMQP(t, b)), txnTopics[1], nil)
	var stop atomic.Bool
	var ended atomic.Int64
	var working, reading sync.WaitGroup
	defer func() { stop.Store(true); working.Wait() }()
	var workers []*txnWorker
	for i := range 3 {
		w := &txnWorker{t: t, b: nodes[i%len(nodes)], id: fmt.Sprint("w", i), rng: rand.New(rand.NewPCG(rng.Uint64(), 0)), committed: map[string]bool{}}
		workers = append(workers, w)
		working.Go(func() { w.run(&stop, &ended) })
	}
	var fetched, delivered []string
	consumer := kafkaClient(t, nodes[len(nodes)-1], kgo.ConsumeTopics(txnTopics[0]), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	reading.Go(func() {
		for t.Context().Err() == nil && (len(fetched) == 0 || fetched[len(fetched)-1] != txnLast) {
			consumer.PollFetches(t.Context()).EachRecord(func(r *kgo.Record) { fetched = append(fetched, string(r.Value)) })
		}
	})
	for round := 0; ; round++ {
		goal := ended.Load() + 20 + rng.Int64N(20)
		await(t, "transactions end", func() error {
			if ended.Load() < goal {
				return errors.New("too few")
			}
			return nil
		})
		if round == kills {
			break
		}
		victim := nodes[rng.IntN(len(nodes))]
		must(t, errors.Join(victim.Kill(), victim.Start()))
	}
	stop.Store(true)
	working.Wait()
	conn := dialAMQP(t, b)
	for _, topic := range txnTopics {
		publishConfirmed(t, conn, topic, txnLast)
	}
	deliveries, err := openChannel(t, conn).Consume(txnTopics[1], "", true, false, false, false, nil)
	must(t, err)
	for len(delivered) == 0 || delivered[len(delivered)-1] != txnLast {
		delivered = append(delivered, string(next(t, deliveries).Body))
	}
	reading.Wait()
	for _, w := range workers {
		w.check(fetched)
		w.check(delivered)
	}
	t.Logf("%d transactions ended, %d records were committed", ended.Load(), len(fetched)-1)
}

func TestKafkaTransactionsAreWholeAcrossKills(t *testing.T) {
	t.Parallel()
	kills := 3
	if seed.Soaking() {
		kills = 50
	}
	checkTransactionsOverKills(t, harness.Start(t, harness.Options{}).All(), kills)
}

func TestKafkaTransactionsAreWholeAcrossKillsOfThreeNodes(t *testing.T) {
	seed.Soak(t)
	checkTransactionsOverKills(t, harness.StartCluster(t, harness.ClusterOptions{}).Nodes, 4)
}
