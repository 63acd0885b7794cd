package transaction

import (
	"bytes"
	"crypto/rand"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/producer"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// fixture is a Coordinator with a Kafka topic and a queue, and a clock that the test moves.
type fixture struct {
	*Coordinator
	t             *testing.T
	disk          logstore.Options
	clock         atomic.Int64 // Unix ms
	logged        bytes.Buffer
	events, queue Partition
}

func newFixture(t *testing.T, disk logstore.Options) *fixture {
	f := &fixture{t: t, disk: disk}
	f.clock.Store(1e12)
	f.open()
	t.Cleanup(func() { f.store.Close() })
	return f
}

func (f *fixture) must(err error) {
	if err != nil {
		f.t.Helper()
		f.t.Fatal(err)
	}
}

func (f *fixture) open() {
	store, err := logstore.Open(f.disk)
	f.must(err)
	f.must(store.CatchUp(f.t.Context())) // another node may have created the topics
	now := func() time.Time { return time.UnixMilli(f.clock.Load()) }
	topics := topic.Open(topic.Options{Store: store, Now: now, NewID: func() topic.ID { return topic.ID([]byte(rand.Text())) }})
	producers, err := producer.New(producer.Options{Store: store, Now: now})
	f.must(err)
	f.Coordinator = New(Options{
		Store: store, Topics: topics, Producers: producers, Now: now, NewID: rand.Text,
		Logger: slog.New(slog.NewTextHandler(&f.logged, nil)),
	})
	partitionOf := func(name string, policy topic.AckPolicy) Partition {
		t, err := topics.Find("/", name)
		if err != nil {
			t, err = topics.Create(f.t.Context(), topic.Spec{Namespace: "/", Name: name, Partitions: 1, AckPolicy: policy, Durable: true})
		}
		f.must(err)
		return Partition{Topic: t}
	}
	f.events, f.queue = partitionOf("events", topic.Retain), partitionOf("jobs", topic.Delete)
}

func (f *fixture) pass(d time.Duration) { f.clock.Add(d.Milliseconds()) }

// sweep runs one round of everything that removes old state.
func (f *fixture) sweep() {
	_, overdue := f.AbortOverdue(f.t.Context())
	_, expired := f.Expire(f.t.Context())
	f.must(errors.Join(overdue, expired))
}

// newProducer takes a transactional id, with a timeout of a minute.
func (f *fixture) newProducer(id string) *Producer {
	p := &Producer{Namespace: "/", ID: id, Session: NoSession}
	var err error
	p.Session, err = f.Init(f.t.Context(), *p, time.Minute)
	f.must(err)
	return p
}

// write appends a record of so many bytes to the producer's transaction, as Produce does.
func (f *fixture) write(p *Producer, to Partition, size int) error {
	b := record.NewBuilder()
	b.SetProducer(p.ProducerID, p.Epoch, 0)
	b.SetTransactional(true)
	b.Append(f.now(), nil, make([]byte, size), nil)
	batch, err := b.Build()
	f.must(err)
	var txn logstore.Txn
	if err := f.Write(f.t.Context(), &txn, *p, to, Implicit); err != nil {
		return err
	}
	txn.Do = append(txn.Do, logstore.AppendBatch(to.shard(), batch))
	txn.Packed = f.store.Pack(f.t.Context(), txn.Do[len(txn.Do)-1:]) // nil unless the test packs
	_, err = f.store.Commit(f.t.Context(), txn)
	return err
}

// end ends the producer's transaction as KIP-890 does, and gives the producer its next session.
func (f *fixture) end(p *Producer, commit bool) error {
	s, err := f.End(f.t.Context(), EndRequest{Producer: *p, Commit: commit, Bump: true})
	if err == nil {
		p.Session = s
	}
	return err
}

// committed counts the messages that a reader of committed records gets from a partition.
func (f *fixture) committed(p Partition) (n int) {
	first, next, err := f.store.Bounds(p.shard())
	f.must(err)
	for stable := Stable(f.store, p.shard(), first, next); first < stable; {
		chunk, err := f.store.Read(p.shard(), first, 1<<20, new(logstore.Buffer))
		f.must(err)
		for _, b := range chunk.Batches {
			if kept, aborted := Committed(f.store, p.Topic, p.shard(), []record.Batch{b}, stable); len(kept) > len(aborted) && !b.Control() {
				n++
			}
		}
		first = chunk.Next
	}
	return n
}

func (f *fixture) expectCommitted(events, jobs int) {
	f.t.Helper()
	if e, j := f.committed(f.events), f.committed(f.queue); e != events || j != jobs {
		f.t.Fatalf("%d events and %d jobs are committed, want %d and %d", e, j, events, jobs)
	}
}

func (f *fixture) expectError(err, want error) {
	f.t.Helper()
	if !errors.Is(err, want) {
		f.t.Fatalf("the error is %v, want %v", err, want)
	}
}
